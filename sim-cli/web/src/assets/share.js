// What somebody sends to others: a link, and a picture of an accident.
'use strict';

/** The fleet at a moment, with what the page says of its accident. The user's configuration may hold secrets, and stays here. */
async function link(t) {
  const { file, ...fleet } = now.fleet, accident = now.accident && { ...now.accident, films: [], played: '' };
  const state = await pack({ ...now, fleet, accident, t });
  return `${location.href.split('#')[0]}#${isSite ? '' : `${token}.`}${state}`;
}
const copyLink = address => copy(address,
  isSite ? 'Copied. The link holds the whole fleet; no server has it.' : 'Copied. The link works while this lbsim ui runs.');

async function share() {
  const dialog = $('#share'), { accident } = now, shown = film;
  const [address] = await Promise.all([link(Math.max(0, accident.begin_s - 1)), shown.complete]);
  const canvas = poster(shown, accident), png = await new Promise(resolve => canvas.toBlob(resolve));
  const file = new File([png], `${shown.name}.png`, { type: png.type }), all = { files: [file], text: `${accident.title} ${address}` };
  Object.assign(dialog.querySelector('img'), { src: canvas.toDataURL(), alt: accident.title });
  const [links, copies, saves, sends] = dialog.querySelectorAll('.row button');
  links.onclick = () => copyLink(address);
  copies.onclick = () => copy(png, 'The picture is copied.');
  saves.onclick = () => download(file);
  sends.hidden = !isSite || !navigator.canShare?.(all);
  sends.onclick = () => navigator.share(all).catch(() => {});
  dialog.showModal();
}

/** A picture in the format that chats show whole: the sentence, both sides at the worst moment, and the line. */
function poster(film, { title, steps, careful, begin_s }) {
  const [width, height, margin] = [1200, 630, 52], ink = { ...player.ink, rem: 18 }, room = width - 2 * margin;
  const canvas = make('canvas'), pen = new Pen(canvas, ink, { width, height, ratio: 2 });
  pen.bar('page', 0, 0, width, height);
  /** The lines of a text in the largest size with which they are at most so high. */
  const fitted = (text, style, high) => {
    const lines = pen.wrapped(text, room, style), step = 1.25 * style.size * ink.rem;
    if (lines.length * step > high) return fitted(text, { ...style, size: .94 * style.size }, high);
    return { high: lines.length * step, write: top => lines.forEach((line, k) => pen.write(line, margin, top + (k + .8) * step, style)) };
  };
  const head = fitted(typeset(title), { size: 2.2, weight: 700, colour: 'ink' }, 100);
  head.write(38);
  const advice = steps.map(({ what, lines }) => `# ${what.replaceAll('`', '')}\n${unindented(lines)}`)
    .concat(careful ? `# ${careful}` : []).join('\n');
  const lines = fitted(advice, { size: 1.15, colour: 'ink', font: getComputedStyle($('#toml')).fontFamily }, 150);
  const foot = height - 44 - (advice ? lines.high + 28 : 0), top = 38 + head.high + 40;
  if (advice) pen.bar('faint', margin - 16, foot + 6, room + 32, lines.high + 24);
  lines.write(foot + 18);
  const rate = film.requests_per_s ? `, ${number(film.requests_per_s)} requests/s` : '';
  const servers = present(film.sides[0].frames[0]);
  pen.write(`Simulated by lbsim: ${number(servers)} server${servers > 1 ? 's' : ''}${rate}`, margin, height - 18);

  const before = film.frame(begin_s), failed = film.sides.map(side => side.failed.at(-1) - side.failed[before]);
  const { failures } = film.sides[0], fails = Math.max(...failed) > 0;
  const i = fails ? failures.indexOf(Math.max(...failures)) : film.frame(film.widest_s);
  const wide = (room + 48) / film.sides.length - 48;
  film.sides.forEach((side, index) => {
    const x = margin + index * (wide + 48), colour = `${hueOf(index)}-text`, part = make('canvas');
    const slowest = latency(side, Math.max(...side.p99.filter(ms => ms >= 0)));
    pen.write(side.name, x, top, { colour, size: 1.3, weight: 650 });
    pen.write(fails ? `${number(failed[index])} failed` : `p99 ${slowest}`, x, top + 58, { colour, size: 3, weight: 700 });
    const size = { width: wide, height: foot - top - 70, ratio: 2 };
    const moment = { t: (i + 1) * film.step_s, speed: 1, tallest: film.waiting_most, moves: true, chosen: [0, -1] };
    (side.servers < MANY ? drawColumns : drawFleet)(new Pen(part, ink, size), film, index, i, moment);
    pen.context.drawImage(part, x, top + 70, size.width, size.height);
  });
  return canvas;
}
