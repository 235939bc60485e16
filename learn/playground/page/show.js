/* Draws the whole page from the state of the run. */
import { $, html, moment, set, write } from 'dom';
import { tell } from 'door';
import { drawPast, drawPoint, measure, pointAt } from 'past';
import { build, drawRing } from 'ring';
import { end, notice, origin, refusal, state } from 'time';
import { drawWords } from 'words';

const WELCOME = '<b>Click a node</b> to switch it off, <b>a line</b> to cut it. The nodes run the code of <code>CRATE</code> itself, here in this page.';
const FILM = 'A simulator trace. It was recorded beforehand, so you can only watch.';

/* Offers only what this run can do. */
function drawControls() {
  for (const part of document.querySelectorAll('.raft, .live'))
    part.hidden = part.matches('.raft') && state.paxos || part.matches('.live') && state.film;
  if (document.querySelector('[name=tool]:checked').parentNode.hidden) document.querySelector('[name=tool]').checked = true;
  $('steady').checked = state.steady;
  $('broken').value = state.sabotage;
  $('size').value = state.nodes.length;
  $('protocol').value = state.paxos ? 'paxos' : 'raft';
  write($('split'), state.split === 'h' ? 'Heal' : 'Split');
  write($('word'), state.paxos ? 'ballots' : 'terms');
  for (const option of $('speed').options) set(option, 'label', state.film ? option.dataset.film : option.text);
}

/* The words above the run. */
function about() {
  if (origin === 'varied') return `The run now has ${state.nodes.length} nodes, ${state.paxos ? 'Paxos' : 'Raft'} and seed ${state.seed}. Your browser's Back returns to the former one.`;
  const words = state.film ? FILM : origin !== null && tell('situations')[origin][1];
  return words ? `${words} <a href="#">Play yourself</a>` : WELCOME.replace('CRATE', state.paxos ? 'paxos-core' : 'raft-core');
}

function drawIntro() {
  $('notice').hidden = !(refusal || notice);
  write($('notice'), refusal || notice);
  html($('about'), about());
  $('situation').value = Number.isInteger(origin) ? origin : '';
  [...$('situations').querySelectorAll('a')].forEach((link, i) => set(link, 'aria-current', i === origin));
}

/* Scrolls to a notice, or to the words about a trace or a varied run. On a phone they may lie far above the view. */
export function revealNotice() {
  if (!$('notice').hidden || state.film || origin === 'varied') $('notice').parentNode.scrollIntoView({ block: 'nearest' });
}

export function show() {
  drawControls(); drawIntro(); drawRing(); drawWords(); drawPast(); drawPoint();
  const when = $('when');
  when.max = Math.max(end, 10000); when.value = state.now;
  set(when, 'aria-valuetext', moment(state.now, state.step));
  write($('clock'), moment(state.now, state.step));
}

/* Shows another run, of which nothing is on the page yet. */
export function showAnew() {
  pointAt(null);
  $('news').replaceChildren();
  build();
  measure();
  show();
}
