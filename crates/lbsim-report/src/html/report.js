// Plays the animations of an HTML report.
'use strict';

// The keyboard can scroll only what can get the focus.
for (const box of document.querySelectorAll('.scroll, pre')) box.tabIndex = 0;

// Each animation starts when it scrolls into view, at the time in its `data-from` attribute.
for (const stage of document.querySelectorAll('.stage')) {
  stage.parentElement.hidden = false;
  new IntersectionObserver((entries, observer) => {
    if (!entries.some(entry => entry.isIntersecting)) return;
    observer.disconnect();
    const player = playAnimation(stage, decompressBase64(stage.nextElementSibling.textContent));
    player.t = Number(stage.dataset.from ?? 0);
  }).observe(stage);
}
