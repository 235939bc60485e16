/* Draws the whole page from the state of the run. */
import { $, html, moment, set, write } from 'dom';
import { tell } from 'door';
import { drawPast, drawPoint, measure, pointAt } from 'past';
import { build, drawRing } from 'ring';
import { end, refusal, state } from 'time';
import { drawWords } from 'words';

const WELCOME = '<b>Click a node</b> to switch it off, <b>a line</b> to cut it. The nodes run the code of <code>CRATE</code> itself, here in this page.';
const FILM = 'A simulator trace. It was recorded beforehand, so you can only watch.';
/* The number of the scenario that is watched, or -1. A visitor's action ends the scenario. */
let watched = -1;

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

function drawIntro() {
  const notice = refusal || state.notice;
  $('notice').hidden = !notice;
  write($('notice'), notice);
  const about = state.film ? FILM : watched >= 0 && tell('situations')[watched][1];
  html($('about'), about ? `${about} <a href="#">Play yourself</a>` : WELCOME.replace('CRATE', state.paxos ? 'paxos-core' : 'raft-core'));
  $('situation').value = watched < 0 ? '' : watched;
  [...$('situations').querySelectorAll('a')].forEach((link, i) => set(link, 'aria-current', i === watched));
}

/* Scrolls to a notice, or to the words about a trace. On a phone they may lie far above the view. */
export function revealNotice() {
  if (!$('notice').hidden || state.film) $('notice').parentNode.scrollIntoView({ block: 'nearest' });
}

export function show(situation = watched) {
  watched = situation;
  drawControls(); drawIntro(); drawRing(); drawWords(); drawPast(); drawPoint();
  const when = $('when');
  when.max = Math.max(end, 10000); when.value = state.now;
  set(when, 'aria-valuetext', moment(state.now, state.step));
  write($('clock'), moment(state.now, state.step));
}

/* Shows another run, of which nothing is on the page yet. */
export function showAnew(situation) {
  pointAt(null);
  $('news').replaceChildren();
  build();
  measure();
  show(situation);
}
