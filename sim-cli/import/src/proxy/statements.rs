//! The syntax of HAProxy and NGINX: words, with quotes and comments.

pub struct Statement {
    pub line: usize,
    pub words: Vec<String>,
    /// The character that ended it.
    pub end: char,
}

/// The statements of a text, each ended by one of `ends`. Only `}` may end one without words. Where lines end them, as in HAProxy, a
/// comment may begin within a word.
pub fn statements(text: &str, ends: &[char]) -> Result<Vec<Statement>, String> {
    let (mut statements, mut words, mut word) = (Vec::new(), Vec::new(), None::<String>);
    let (mut line, mut first_line) = (1, 1);
    let (mut quote, mut is_escaped, mut in_comment) = (None, false, false);
    for c in text.chars() {
        in_comment &= c != '\n';
        if in_comment {
            continue;
        }
        if word.is_none() && words.is_empty() {
            first_line = line;
        }
        let is_end = ends.contains(&c)
            && (c != '}' || word.is_none())
            && !(c == '{' && word.as_ref().is_some_and(|word| word.ends_with('$')));
        if is_escaped || quote.is_some_and(|(mark, _)| mark != c && c != '\\') {
            is_escaped = false;
            word.get_or_insert_default().push(c);
        } else if c == '\\' {
            is_escaped = true;
        } else if quote.is_some() {
            quote = None;
        } else if matches!(c, '"' | '\'') {
            quote = Some((c, line));
            word.get_or_insert_default();
        } else if c == '#' && (word.is_none() || ends == ['\n']) {
            in_comment = true;
        } else if is_end || c.is_whitespace() {
            words.extend(word.take());
            if is_end && (!words.is_empty() || c == '}') {
                let words = std::mem::take(&mut words);
                statements.push(Statement {
                    line: first_line,
                    words,
                    end: c,
                });
            }
        } else {
            word.get_or_insert_default().push(c);
        }
        line += usize::from(c == '\n');
    }
    if let Some((mark, line)) = quote {
        return Err(format!(
            "line {line}: {mark} opens a text that never ends: close it"
        ));
    }
    if !words.is_empty() || word.is_some() {
        return Err(format!(
            "line {first_line}: the file ends within a statement: complete it"
        ));
    }
    Ok(statements)
}
