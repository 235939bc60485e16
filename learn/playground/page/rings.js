/* The second page: keys on a ring, and what moves when a node comes or goes. */
import { $, el, html, set, write } from 'dom';
import { tell } from 'door';

const NODES = 7, PERCENT = (permille) => (permille / 10).toFixed(1) + ' %';
let there = '1234', before = '1234';

/* What a visitor has chosen here, for a reload. */
export const placement = () => ({ there, before, points: $('points').value });
export function restorePlacement(chosen) {
  ({ there, before } = chosen);
  $('points').value = chosen.points;
}

const at = (angle, radius) => {
  const turn = angle / 18000 * Math.PI - Math.PI / 2;
  return [radius * Math.cos(turn), radius * Math.sin(turn)].map((part) => part.toFixed(2)).join(' ');
};
function drawCircle(rings) {
  const circle = $('circle');
  circle.replaceChildren();
  // A point owns what lies between the one before it and itself.
  rings.points.forEach(([angle, node], i) => {
    const from = i ? rings.points[i - 1][0] : rings.points.at(-1)[0] - 36000, isLong = angle - from > 18000;
    const shape = rings.points.length === 1 ? `M0 -200 A200 200 0 1 1 -.01 -200` : `M${at(from, 200)} A200 200 0 ${Number(isLong)} 1 ${at(angle, 200)}`;
    el('path', { d: shape, fill: 'none', stroke: `var(--t${node})`, 'stroke-width': 26 }, circle);
  });
  for (const [angle, old, now] of rings.keys) {
    const [x, y] = at(angle, old === now ? 232 : 168).split(' ');
    const dot = el('circle', { class: old === now ? 'key-dot' : 'key-dot moves', cx: x, cy: y, r: old === now ? 5 : 7, fill: `var(--t${now})` }, circle);
    el('title', {}, dot).textContent = old === now ? `a key of node ${now}` : `moves from node ${old} to node ${now}`;
  }
  el('text', { y: -10 }, circle).textContent = there === before ? 'Nothing moves' : PERCENT(rings.moved) + ' of the keys move';
  el('text', { class: 'sub', y: 18 }, circle).textContent = there === before ? 'until a node joins or leaves' : 'they are drawn inside the circle';
}
export function drawRings() {
  const points = 2 ** Number($('points').value);
  const rings = tell(`rings ${points} ${before} ${there}`);
  write($('points-out'), String(points));
  drawCircle(rings);
  html($('shares'), rings.shares.map(([node, share]) =>
    `<tr style="--c:var(--t${node})"><th scope="row">Node ${node}</th><td><i style="width:${share / 10}%"></i></td><td>${PERCENT(share)}</td></tr>`).join(''));
  for (const button of $('ring-nodes').children) set(button, 'aria-pressed', there.includes(button.textContent));
  const node = [...there + before].find((node) => !(there.includes(node) && before.includes(node)));
  const still = there.length === 1 ? `Node ${there} stays, because the keys need at least one node.` : 'No node has joined or left yet.';
  write($('moved'), there === before ? still
    : `Node ${node} ${there.includes(node) ? 'joined' : 'left'}: ${PERCENT(rings.moved)} of the keys move. With hash % nodes it would be ${PERCENT(rings.remainder)}.`);
}
export function wireRings() {
  for (let node = 1; node <= NODES; node++) {
    const button = document.createElement('button');
    button.textContent = node;
    button.style.setProperty('--c', `var(--t${node})`);
    button.onclick = () => {
      const now = there.includes(node) ? there.replace(node, '') : [...there + node].sort().join('');
      [before, there] = [there, now || there];
      drawRings();
    };
    $('ring-nodes').append(button);
  }
  $('points').oninput = drawRings;
}
