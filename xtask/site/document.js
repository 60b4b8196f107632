// The script of a documentation page. An image that links to an example is replaced by the
// example's animation when it scrolls into view.
'use strict';

const loadExamples = () =>
  engine('/choices')
    .then(response => response.json())
    .then(({ examples }) => examples);
let examples;

const observer = new IntersectionObserver(entries => {
  for (const { isIntersecting, target } of entries) {
    if (!isIntersecting) continue;
    observer.unobserve(target);
    // If the animation fails, the image stays.
    animate(target).catch(() => {});
  }
});

async function animate(image) {
  const name = image.parentElement.hash.split('.')[1];
  const { toml } = (await (examples ??= loadExamples())).find(example => example.name === name);
  const animation = await engine('/animation', JSON.stringify({ toml }));
  const figure = document.createElement('div');
  image.replaceWith(figure);
  // Remove the surrounding link, so that a click on the player does not follow it.
  figure.parentElement.replaceWith(figure);
  playAnimation(figure, animation.body);
}

for (const image of document.querySelectorAll('a[href*="#example."] > img'))
  observer.observe(image);

// A long sidebar starts at the entry of this page.
const contents = document.querySelector('#contents');
const currentEntry = contents.querySelector('[aria-current=page]');
if (currentEntry) contents.scrollTop = currentEntry.offsetTop - contents.clientHeight / 2;
