/* Small helpers for drawing. */
const SVG = 'http://www.w3.org/2000/svg';
export const $ = (id) => document.getElementById(id);

export function el(name, attributes = {}, parent) {
  const node = document.createElementNS(SVG, name);
  for (const key in attributes) node.setAttribute(key, attributes[key]);
  if (parent) parent.append(node);
  return node;
}
/* Nothing is touched that is as it should be: a frame has 16 ms, and a screen reader says what changes. */
export function set(node, name, value) { if (node.getAttribute(name) !== String(value)) node.setAttribute(name, value); }
export function write(node, words) { if (node.textContent !== words) node.textContent = words; }
export function html(node, words) { if (node.written !== words) node.innerHTML = node.written = words; }
/* The colour of a term. */
export const hue = (term) => term ? (term - 1) % 7 + 1 : 0;
/* A moment in words. The ticks of a trace only pace its playback, so it has steps in place of times. */
export const moment = (ticks, step) => step === null ? (ticks / 10000).toFixed(3) + ' s' : 'step ' + step;
