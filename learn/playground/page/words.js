/* What happened in words, what became of the clients' wishes, and the logs. */
import { $, html, hue, moment, write } from 'dom';
import { sizes } from 'past';
import { ROLE_LABELS } from 'ring';
import { state } from 'time';

const SENTENCES = 6;

/* Sentences that stand there already stay, so that a screen reader says each of them once. */
function drawNews() {
  const list = $('news'), first = state.told - state.news.length;
  while (list.lastChild && list.lastChild.number >= state.told) list.lastChild.remove();
  if (list.firstChild && list.firstChild.number > Math.max(first, state.told - SENTENCES)) list.replaceChildren();
  state.news.forEach(([at, words, step], i) => {
    if (list.lastChild && list.lastChild.number >= first + i) return;
    const item = document.createElement('li'), time = document.createElement('time');
    item.number = first + i;
    time.textContent = moment(at, step);
    item.append(time, words);
    list.append(item);
  });
  while (list.children.length > SENTENCES) list.firstChild.remove();
  list.classList.toggle('untouched', !state.end);
  list.classList.toggle('bad', !!state.broken);
}

function drawWishes() {
  const room = Math.max(2, Math.floor(sizes.side / 74));
  const items = state.wishes.slice(-room).reverse().map(([label, fate, ticks, seen]) => {
    const took = state.film ? 'committed' : (ticks / 10).toFixed(0) + ' ms';
    const words = { waits: label ? 'waits' : 'reads', undecided: 'undecided', lost: 'lost', refused: 'rejected', committed: took, saw: took }[fate];
    return `<li class="${fate}"><b>${label || (fate === 'saw' ? 'sees ' + seen : 'Read')}</b>${words}</li>`;
  });
  html($('wishes'), items.join('') || '<li class="none">No requests yet.</li>');
}

function drawLogs() {
  const lasts = state.nodes.map((node) => node.first + node.log.length - 1);
  const most = Math.max(...lasts), room = Math.max(sizes.columns, 4);
  const from = Math.max(1, most - room + 1);
  const columns = Array.from({ length: Math.max(most - from + 1, Math.min(room, 8)) }, (_, i) => from + i);
  const cell = (node, index) => {
    const entry = node.log[index - node.first];
    if (!entry) return index <= node.base ? '<i class="cell kept" title="in its snapshot"></i>' : '<i class="cell none"></i>';
    const [term, label] = entry, sure = node.role && index <= node.commit, soft = node.role && index > node.stored;
    const words = `${state.paxos ? 'learned in ballot' : 'term'} ${term}${sure ? ', committed' : soft ? ', in memory only' : ', on disk'}`;
    const colours = `--c:var(--t${hue(term)});--l:var(--l${hue(term)})`;
    return `<i class="cell${sure ? ' sure' : soft ? ' soft' : ''}" style="${colours}" title="${words}">${label}</i>`;
  };
  const head = columns.map((index) => `<th scope="col">${index}</th>`).join('');
  const rows = state.nodes.map((node, i) => {
    const cells = columns.map((index) => `<td>${cell(node, index)}</td>`).join('');
    return `<tr class="${node.role ? '' : 'off'}"><th scope="row">Node ${i + 1} <small>${ROLE_LABELS[node.role]}</small></th>${cells}</tr>`;
  });
  html($('logs'), `<thead><tr><td></td>${head}</tr></thead>${rows.join('')}`);
}

export function drawWords() {
  drawNews(); drawWishes(); drawLogs();
  const times = (Math.floor(state.judged / 1000) * 1000).toLocaleString('en');
  write($('rules'), state.broken ? 'An invariant was violated, so this run has ended.'
    : state.judged < 1000 ? 'Invariants are checked after every step.' : `${times} checks of invariants, and no violation.`);
}
