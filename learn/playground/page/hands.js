/* The buttons and menus of the page. */
import { $, write } from 'dom';
import { tell } from 'door';
import { revealNotice, show } from 'show';
import { act, back, dismiss, next, playing, refusal, replace, run, seek, state } from 'time';

/* Changes to another run, or says why not. */
function change(line, origin) {
  if (!replace(line, origin)) show();
  revealNotice();
}
function watch(number) {
  change('watch ' + number, number);
  run(true);
}
/* Lets a button say what came of a click, until its label returns. */
function flash(button, words, label) {
  write(button, words);
  setTimeout(() => write(button, label), 1500);
}

export function offerSituations() {
  tell('situations').forEach(([name], i) => {
    const item = document.createElement('li'), link = document.createElement('a');
    link.href = '#'; link.textContent = name;
    link.onclick = (event) => { event.preventDefault(); watch(i); };
    item.append(link);
    $('situations').append(item);
    $('situation').append(new Option(name, i));
  });
  $('situation').onchange = (event) => { if (event.target.value) watch(Number(event.target.value)); };
}

export function wireButtons() {
  // A group without a past.
  $('about').onclick = (event) => {
    if (event.target.tagName !== 'A') return;
    event.preventDefault();
    change('new');
    run(true);
  };
  $('write').onclick = () => act('w');
  $('read').onclick = () => act('r');
  $('split').onclick = () => act(state.split);
  $('luck').onclick = () => change('again seed', 'varied');
  $('size').onchange = $('protocol').onchange = (event) => change('again ' + event.target.value, 'varied');
  $('steady').onchange = (event) => act('a' + Number(event.target.checked));
  $('broken').onchange = (event) => act('b' + event.target.value);
  $('play').onclick = () => run(!playing);
  $('step').onclick = next;
  $('back').onclick = back;
  $('when').oninput = (event) => seek(Number(event.target.value));
  $('share').onclick = async () => {
    const url = location.href.split('#')[0] + '#' + tell('link ' + state.now);
    try { await navigator.clipboard.writeText(url); flash($('share'), 'Copied', 'Copy link'); } catch { prompt('The link', url); }
  };
  for (const input of document.querySelectorAll('[name=tool]')) input.onchange = () => show();
}

export function wireTraces() {
  $('tale').onclick = () => {
    run(false);
    const trace = tell('export');
    $('tale-text').value = trace.text ?? '';
    write($('tale-notice'), trace.refused ?? trace.lacks);
    $('tales').showModal();
  };
  $('tale-copy').onclick = () => {
    $('tale-text').select();
    flash($('tale-copy'), document.execCommand('copy') ? 'Copied' : 'Not copied', 'Copy');
  };
  $('tale-watch').onclick = () => {
    if (!replace('import ' + $('tale-text').value)) {
      write($('tale-notice'), refusal);
      return dismiss();
    }
    $('tales').close();
    revealNotice();
    run(true);
  };
}
