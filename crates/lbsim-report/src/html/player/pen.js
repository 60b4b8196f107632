// Draws text and shapes on a canvas, in the colors of the page's theme.
'use strict';

/** SVG paths that fit into a square from -5 to 5. The legend uses them too. */
const SHAPES = {
  dot: 'M-3 0a3 3 0 106 0a3 3 0 10-6 0',
  cross: 'M-5-3.3L-3.3-5L0-1.7L3.3-5L5-3.3L1.7 0L5 3.3L3.3 5L0 1.7L-3.3 5L-5 3.3L-1.7 0z',
  heart: 'M0 4.5C-8-1-3.5-7.2 0-2.6C3.5-7.2 8-1 0 4.5z',
  ring: 'M-4.5 0a4.5 4.5 0 109 0a4.5 4.5 0 10-9 0M-2.6 0a2.6 2.6 0 115.2 0a2.6 2.6 0 11-5.2 0',
  diamond: 'M0-4.5L4.5 0L0 4.5L-4.5 0z',
  alert: 'M0-5L5.5 4.5H-5.5zM-.7-1.6V1.4H.7V-1.6zM-.7 2.2V3.6H.7V2.2z',
  square: 'M-4-4h8v8h-8z',
};

/** Clears a canvas and draws on it. Lengths are in CSS pixels, and colors are names in `theme`. */
class Pen {
  constructor(canvas, theme) {
    const { clientWidth: width, clientHeight: height } = canvas;
    const ratio = devicePixelRatio || 1;
    const [pixelWidth, pixelHeight] = [width, height].map(length => Math.round(length * ratio));
    if (canvas.width !== pixelWidth || canvas.height !== pixelHeight)
      Object.assign(canvas, { width: pixelWidth, height: pixelHeight });

    Object.assign(this, { width, height, theme, context: canvas.getContext('2d') });
    this.context.setTransform(ratio, 0, 0, ratio, 0, 0);
    this.context.clearRect(0, 0, width, height);
  }

  /** Moves the origin to the right, which leaves a margin at negative x coordinates. */
  indent(margin) {
    this.context.translate(margin, 0);
    this.width -= margin;
  }

  /** Writes a text, at most `fit` wide. Of several, it takes the first that fits, or the last. */
  write(
    texts,
    x,
    y,
    { align = 'left', color = 'soft', halo = 0, fit, size = 0.86, weight = 400 } = {},
  ) {
    this.context.font = `${weight} ${size * this.theme.rem}px ${this.theme.font}`;
    const fits = text => this.context.measureText(text).width <= fit;
    const text = Array.isArray(texts) ? (texts.find(fits) ?? texts.at(-1)) : texts;

    this.context.textAlign = align;
    const half =
      align === 'center' ? Math.min(this.context.measureText(text).width, fit ?? Infinity) / 2 : 0;
    // Keep centered text inside the canvas.
    if (half) x = clamp(half, x, this.width - half);

    Object.assign(this.context, {
      strokeStyle: this.theme.page,
      lineWidth: halo,
      lineJoin: 'round',
    });
    if (halo) this.context.strokeText(text, x, y, fit);
    this.context.fillStyle = this.theme[color];
    this.context.fillText(text, x, y, fit);
  }

  fill(color, path, alpha = 1) {
    this.context.globalAlpha = alpha;
    this.context.fillStyle = this.theme[color];
    this.context.fill(path);
    this.context.globalAlpha = 1;
  }

  bar(color, x, y, width, height) {
    this.context.fillStyle = this.theme[color];
    this.context.fillRect(x, y, width, height);
  }

  outline(color, path, lineWidth = 1, globalAlpha = 1) {
    Object.assign(this.context, { strokeStyle: this.theme[color], lineWidth, globalAlpha });
    this.context.stroke(path);
    this.context.globalAlpha = 1;
  }

  /** Draws one of the `SHAPES` at each of the `points`. */
  stamp(shape, color, points, scale, alpha = 1) {
    const [single, all] = [new Path2D(SHAPES[shape]), new Path2D()];
    for (const [e, f] of points) all.addPath(single, { a: scale, d: scale, e, f });
    this.fill(color, all, alpha);
  }

  /** Fills a path with red stripes, which mark a failure also for those who cannot see the red. */
  hatch(path) {
    const stripes = new Path2D();
    for (let x = 0; x < this.width + this.height; x += 6) {
      stripes.moveTo(x, 0);
      stripes.lineTo(x - this.height, this.height);
    }

    this.fill('red-pale', path);
    this.context.save();
    this.context.clip(path);
    this.outline('red', stripes, 1, 0.55);
    this.context.restore();
  }
}
