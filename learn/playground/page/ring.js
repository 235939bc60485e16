/* Nodes, links, and messages on their way. */
import { $, el, hue, set, write } from 'dom';
import { pointAt } from 'past';
import { show } from 'show';
import { act, state } from 'time';

const ROLES = ['off', 'follows', 'asks', 'stands', 'leads'];
export const ROLE_LABELS = ['off', 'follower', 'pre-vote', 'candidate', 'leader'];
export const MARKS = { 'pre-vote': '?', vote: '?', 'pre-vote-reply': '✓', 'vote-reply': '✓', refusal: '✕', 'timeout-now': '★' };
/* What a click on a node does: the letter of the deed, and its words if it is offered. */
const TOOLS = {
  power: (node) => node.role ? ['x', 'switch it off'] : ['s', 'switch it on'],
  isolate: (node, i) => isAlone(i) ? ['j', 'connect it'] : ['i', 'isolate it'],
  pause: (node) => ['p', node.role ? 'freeze it' : ''],
  write: () => ['w', 'write there'],
  read: () => ['r', 'read there'],
  lead: () => ['t', 'make it lead'],
  member: (node) => node.member ? ['e', 'remove it'] : ['l', 'add it'],
  snapshot: (node) => ['k', node.role ? 'make a snapshot' : ''],
  clock: () => ['o', 'set its clock an hour ahead'],
};
let size = 0, nodes = [], links = [], posts = [], places = [], layer;

const isAlone = (i) => state.cuts.filter((cut) => cut.includes(i)).length === 2 * (size - 1);
const tool = (i) => TOOLS[document.querySelector('[name=tool]:checked').value](state.nodes[i], i);
export function use(i) { act(tool(i)[0] + (i + 1)); }

function button(group, deed) {
  group.setAttribute('tabindex', 0);
  group.setAttribute('role', 'button');
  group.addEventListener('click', deed);
  group.addEventListener('keydown', (event) => {
    if (event.key !== 'Enter' && event.key !== ' ') return;
    event.preventDefault(); event.stopPropagation();
    deed();
  });
}
export function build() {
  size = state.nodes.length;
  const ring = $('ring');
  ring.replaceChildren();
  [nodes, links, posts] = [[], [], []];
  const radius = size > 5 ? 41 : 48;
  places = state.nodes.map((_, i) => {
    const angle = 2 * Math.PI * i / size - Math.PI / 2;
    return [230 + 158 * Math.cos(angle), (size === 5 ? 224 : size === 3 ? 246 : 213) + 158 * Math.sin(angle)];
  });
  nodes = places.map(([x, y], i) => {
    const group = el('g', { transform: `translate(${x.toFixed(1)} ${y.toFixed(1)})` }, ring);
    const patience = el('circle', { class: 'patience', r: radius + 5, transform: 'rotate(-90)' }, group);
    el('circle', { class: 'body', r: radius }, group);
    const text = (name, y) => el('text', { class: name, y }, group);
    const card = { group, patience, round: 2 * Math.PI * (radius + 5), name: text('name', -10), role: text('role', 10), term: text('term', 28) };
    card.name.textContent = i + 1;
    button(group, () => use(i));
    // For those who cannot point at the history: the stamps of a node now.
    group.addEventListener('focus', () => { if (group.matches(':focus-visible')) { pointAt([i, state.now]); show(); } });
    group.addEventListener('blur', () => pointAt(null));
    return card;
  });
  // Links end short of the nodes, so neither hides the other; and the Tab key comes to the nodes first.
  for (let a = 0; a < size; a++) for (let b = a + 1; b < size; b++) {
    const group = el('g', { class: 'link' }, ring);
    const [x1, y1, x2, y2] = [...places[a], ...places[b]], part = (radius + 13) / Math.hypot(x2 - x1, y2 - y1);
    const [dx, dy] = [(x2 - x1) * part, (y2 - y1) * part];
    for (const kind of ['seen', 'hit']) el('line', { class: kind, x1: x1 + dx, y1: y1 + dy, x2: x2 - dx, y2: y2 - dy }, group);
    const mark = el('text', { x: (x1 + x2) / 2, y: (y1 + y2) / 2, 'aria-hidden': true }, group);
    button(group, () => act((group.classList.contains('cut') ? 'm' : 'c') + (a + 1) + (b + 1)));
    links.push({ a, b, group, mark });
  }
  layer = el('g', {}, ring);
}

function drawNode(node, i) {
  const card = nodes[i], role = ROLES[node.role], colour = hue(node.term);
  const is = [role, node.paused && 'paused', !node.member && 'outside'].filter(Boolean).join(' ');
  set(card.group, 'class', 'node ' + is);
  set(card.group, 'style', `--c:var(--t${colour});--l:var(--l${colour})`);
  const votes = node.votes + (node.votes === 1 ? ' vote' : ' votes');
  // A trace does not tell a learner from a node outside the group.
  const outside = state.film ? 'non-voter' : 'no member';
  const words = node.paused ? 'frozen' : node.role && !node.member ? outside : node.role === 3 && node.votes ? votes : ROLE_LABELS[node.role];
  write(card.role, words);
  const term = node.role ? (state.paxos ? 'ballot ' : 'term ') + node.term : '';
  write(card.term, term);
  const left = node.role && node.role < 4 && !node.paused ? Math.min((node.patience || 0) / 3000, 1) : 0;
  set(card.patience, 'stroke-dasharray', `${(left * card.round).toFixed(1)} ${card.round.toFixed(1)}`);
  const does = state.film ? '' : tool(i)[1];
  set(card.group, 'aria-disabled', !does);
  set(card.group, 'aria-label', `Node ${i + 1}, ${words}${term && ', ' + term}${does && ': ' + does}`);
}

/* A message: a dot for what is said all the time, a sign for what matters. */
function drawPost(used, [from, to, sent, arrives, kind, term, no]) {
  const lost = arrives < 0;
  const part = (state.now - sent) / ((lost ? sent + 120 : arrives) - sent);
  if (part < 0 || part > 1) return used;
  const post = posts[used] ||= (() => {
    const group = el('g', { class: 'post', 'aria-hidden': true }, layer);
    return { group, shape: el('rect', {}, group), text: el('text', {}, group) };
  })();
  const [x1, y1, x2, y2] = [...places[from], ...places[to]];
  const length = Math.hypot(x2 - x1, y2 - y1), [dx, dy] = [(x2 - x1) / length, (y2 - y1) / length];
  const along = 46 + (length - 92) * part;
  // Those that go and those that come keep to their own side of the line.
  const [x, y] = [x1 + dx * along - dy * 6, y1 + dy * along + dx * 6];
  const mark = MARKS[kind], square = kind === 'append' || kind === 'chunk';
  const half = mark || square ? 9 : kind === 'beat' ? 4 : 3;
  set(post.group, 'transform', `translate(${x.toFixed(1)} ${y.toFixed(1)})`);
  set(post.group, 'opacity', lost ? Math.max(0, 1 - part * 1.9).toFixed(2) : kind === 'ack' ? .6 : 1);
  for (const name of ['x', 'y']) set(post.shape, name, -half);
  for (const name of ['width', 'height']) set(post.shape, name, 2 * half);
  set(post.shape, 'rx', square ? 3 : half);
  set(post.shape, 'fill', no ? 'var(--bad)' : mark ? 'var(--vote)' : `var(--t${hue(term)})`);
  write(post.text, no && mark ? '✕' : mark || (kind === 'chunk' ? '▤' : square ? '+' : ''));
  set(post.group, 'visibility', 'visible');
  return used + 1;
}

export function drawRing() {
  state.nodes.forEach(drawNode);
  const cut = new Set(state.cuts.map(String));
  for (const { a, b, group, mark } of links) {
    const [there, back] = [cut.has(`${a},${b}`), cut.has(`${b},${a}`)], is = there || back;
    // A trace can cut a link in one direction.
    write(mark, there === back ? '✕' : there ? `${a + 1}↛${b + 1}` : `${b + 1}↛${a + 1}`);
    group.classList.toggle('cut', is);
    set(group, 'aria-label', `Link between ${a + 1} and ${b + 1}${state.film ? is ? ', cut' : '' : is ? ': restore it' : ': cut it'}`);
  }
  const used = state.flights.reduce(drawPost, 0);
  for (const post of posts.slice(used)) set(post.group, 'visibility', 'hidden');
}
