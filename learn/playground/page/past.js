/* The history: a lane for each node, an arrow for each message that matters. */
import { $, hue, moment, write } from 'dom';
import { tell } from 'door';
import { MARKS } from 'ring';
import { show } from 'show';
import { TICKS_MAX, ahead, end, link, playing, run, seek, state } from 'time';

export let sizes = {};
const colours = {};
let view = { from: 0, scale: 1 };
/* The moment at which somebody points: a node and a time. */
let point = null, pointed = {};
export function pointAt(place) { point = place; }

/* Asked for once: to ask while drawing makes the browser lay the page out in every frame. */
export function measure() {
  const canvas = $('past'), side = $('side').clientWidth;
  const cell = parseFloat(getComputedStyle($('logs')).getPropertyValue('--cell'));
  sizes = { width: canvas.clientWidth, height: canvas.clientHeight, side, columns: Math.floor((side - 145) / (cell + 3)) };
  const style = getComputedStyle(document.documentElement);
  for (const name of ['ink', 'soft', 'line', 'bad', 'vote', 'back', ...[0, 1, 2, 3, 4, 5, 6, 7].map((i) => 't' + i)])
    colours[name] = style.getPropertyValue('--' + name).trim();
}

function drawLanes(pen, x, y, data, until) {
  const faint = pen.globalAlpha;
  data.lanes.forEach((lane, node) => lane.forEach(([at, role, term], i) => {
    const to = i + 1 < lane.length ? lane[i + 1][0] : until, [left, right] = [Math.max(x(at), 20), x(to)];
    if (right < 20 || left > sizes.width) return;
    const half = role === 4 ? 5 : role ? 2.5 : .5;
    pen.fillStyle = colours['t' + hue(term)];
    pen.globalAlpha = faint * (role === 4 ? 1 : role ? .38 : .5);
    pen.fillRect(left, y(node) - half, right - left, 2 * half);
  }));
  pen.globalAlpha = faint;
  for (const [a, b, sent, arrives, kind, term, no] of data.arrows) {
    const lost = arrives < 0, to = lost ? sent + 60 : arrives;
    if (x(to) < 20 || x(sent) > sizes.width) continue;
    pen.strokeStyle = no || lost ? colours.bad : MARKS[kind] ? colours.vote : colours['t' + hue(term)];
    pen.lineWidth = lost ? .7 : kind === 'append' || kind === 'chunk' ? 1.6 : 1;
    pen.beginPath();
    pen.moveTo(x(sent), y(a));
    pen.lineTo(x(to), y(a) + (y(b) - y(a)) * (lost ? .5 : 1));
    pen.stroke();
  }
}

function drawSeconds(pen, x) {
  const { width, height } = sizes;
  pen.font = '12px system-ui';
  for (let t = Math.max(0, Math.ceil(view.from / 500) * 500); x(t) < width; t += 500) {
    pen.fillStyle = colours.line; pen.fillRect(x(t), height - 14, 1, t % 1000 ? 4 : 14);
    if (t % 1000 === 0 && x(t) < width - 36) { pen.fillStyle = colours.soft; pen.fillText((t / 10000).toFixed(1) + ' s', x(t) + 4, height - 7); }
  }
}

export function drawPast() {
  const size = state.nodes.length, canvas = $('past'), dots = devicePixelRatio || 1, { width, height } = sizes;
  if (canvas.width !== Math.round(width * dots) || canvas.height !== Math.round(height * dots)) {
    canvas.width = Math.round(width * dots); canvas.height = Math.round(height * dots);
  }
  const pen = canvas.getContext('2d');
  pen.setTransform(dots, 0, 0, dots, 0, 0);
  pen.clearRect(0, 0, width, height);
  const scale = width > 700 ? .2 : .12, span = (width - 20) / scale;
  const from = Math.max(-20, Math.min(state.now - span * (ahead ? .6 : .96), TICKS_MAX));
  view = { from, scale };
  const lane = (height - 26) / size;
  const x = (ticks) => 20 + (ticks - from) * scale, y = (node) => 6 + lane * (node + .5);
  const data = ahead || tell(`past ${Math.max(0, Math.floor(from))} ${state.now}`);
  const paint = (left, right, alpha) => {
    pen.save();
    pen.beginPath(); pen.rect(left, 0, right - left, height); pen.clip();
    pen.globalAlpha = alpha;
    drawLanes(pen, x, y, data, ahead ? end : state.now);
    pen.restore();
  };
  paint(20, x(state.now), 1);
  if (ahead) paint(x(state.now), width, .3);
  pen.textBaseline = 'middle';
  pen.font = '700 12px system-ui';
  for (const [at, node, label] of data.writes) {
    if (node < 0 || x(at) < 20 || x(at) > width) continue;
    pen.globalAlpha = at > state.now ? .35 : 1;
    pen.fillStyle = colours.back; pen.fillRect(x(at) - 8, y(node) - 8, 8 + 8 * label.length, 16);
    pen.fillStyle = colours.ink; pen.fillText(label, x(at) - 5, y(node));
  }
  pen.globalAlpha = 1;
  if (point) drawCone(pen, x, y, lane);
  pen.font = Math.min(12, lane) + 'px system-ui';
  pen.fillStyle = colours.soft;
  for (let node = 0; node < size; node++) pen.fillText(node + 1, 4, y(node));
  if (!state.film) drawSeconds(pen, x);
  pen.fillStyle = colours.ink;
  pen.fillRect(x(state.now) - .75, 0, 1.5, height - 14);
}

/* A moment of a node: what can have had a part in it, and what can bear a trace of it. The rest is dimmed. */
function drawCone(pen, x, y, lane) {
  const [node, ticks] = point, key = [node, ticks, playing ? 0 : state.now, link].join();
  if (pointed.key !== key) pointed = { key, ...tell(`point ${node} ${ticks}`) };
  const [before, after] = pointed.cone;
  pen.fillStyle = colours.back; pen.globalAlpha = .78;
  for (let i = 0; i < state.nodes.length; i++) {
    const left = Math.max(20, x(before[i] ?? -1e9)), right = Math.min(x(after[i] ?? state.now), x(state.now));
    pen.fillRect(left, y(i) - lane / 2, Math.max(0, right - left), lane);
  }
  pen.globalAlpha = 1;
  pen.fillStyle = colours.ink;
  pen.beginPath(); pen.arc(x(ticks), y(node), 5, 0, 7); pen.fill();
}
export function drawPoint() {
  const event = point && pointed.event;
  // On a phone the sentences stand far below, so the latest one is said here; of a long one the beginning.
  if (innerWidth <= 800 && !event) return write($('point'), (state.news.at(-1)?.[1] ?? '').split(': ', state.broken ? 1 : 2).join(': '));
  write($('point'), event ? `${moment(event.at, event.step)}: node ${point[0] + 1} ${event.words}. Bright is what led to it and what it led to. Stamps: Lamport ${event.lamport}, vector ${event.vector.join(' ')}.`
    : 'Drag this to go back in time. Point at something in it to see what led to it, and what it led to.');
}

export function wirePast() {
  const canvas = $('past');
  let held = null;
  const look = (event) => {
    const size = state.nodes.length, node = Math.floor((event.offsetY - 6) / (canvas.clientHeight - 26) * size);
    const ticks = Math.floor(view.from + (event.offsetX - 20) / view.scale);
    point = node >= 0 && node < size && ticks >= 0 && ticks <= state.now ? [node, ticks] : null;
    if (!playing) show();
  };
  canvas.onpointerleave = () => { point = null; show(); };
  canvas.onpointerdown = (event) => { point = null; held = { x: event.clientX, now: state.now }; canvas.setPointerCapture(event.pointerId); run(false); };
  canvas.onpointermove = (event) => { if (held) seek(Math.min(end, held.now - (event.clientX - held.x) / view.scale)); else look(event); };
  canvas.onpointerup = canvas.onpointercancel = () => { held = null; };
}
