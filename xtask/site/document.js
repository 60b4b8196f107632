// Pages of the documentation: a picture that links to a scenario becomes its film once it is seen.
'use strict';

const scenarios = () => engine('/choices').then(response => response.json()).then(({ samples }) => samples);
let samples;

const seen = new IntersectionObserver(entries => {
  for (const { isIntersecting, target } of entries) {
    if (!isIntersecting) continue;
    seen.unobserve(target);
    show(target).catch(() => {}); // The picture stays.
  }
});

async function show(image) {
  const name = image.parentElement.hash.split('.')[1];
  const { toml } = (await (samples ??= scenarios())).find(sample => sample.name === name);
  const film = await engine('/animation', JSON.stringify({ toml }));
  const figure = document.createElement('div');
  image.replaceWith(figure);
  // A click on the film is not one on the link around it.
  figure.parentElement.replaceWith(figure);
  playFilm(figure, film.body);
}

for (const image of document.querySelectorAll('a[href*="#sample."] > img')) seen.observe(image);
