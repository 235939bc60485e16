/* The keys of the README. */
import { $ } from 'dom';
import { use } from 'ring';
import { act, back, next, playing, run, state } from 'time';

/* Whether the mouse moved the focus. A control that was reached with Tab keeps its own keys. */
let isPointed = false;

function meaning(key) {
  if (key === ' ') return () => run(!playing);
  if (key === 'ArrowRight') return next;
  if (key === 'ArrowLeft') return back;
  if (key === 'w' || key === 'r') return () => act(key);
  if (Number(key) >= 1 && Number(key) <= state.nodes.length) return () => use(Number(key) - 1);
  return null;
}

function isKeyOfControl({ key, target }) {
  if (target.matches('select')) return true;
  if (key === ' ') return target.matches('button, [role=button], [type=checkbox]');
  return key.startsWith('Arrow') && target.matches('[type=radio], [type=range]');
}

export function wireKeys() {
  document.addEventListener('pointerdown', () => { isPointed = true; });
  document.addEventListener('keydown', (event) => {
    if (event.key === 'Tab') isPointed = false;
    if (event.ctrlKey || event.metaKey || event.altKey || $('group').hidden || $('tales').open) return;
    const deed = meaning(event.key);
    if (!deed || !isPointed && isKeyOfControl(event)) return;
    event.preventDefault(); event.stopPropagation();
    // Some browsers click a button when the space bar is released, unless it has lost the focus.
    if (isPointed) event.target.blur();
    deed();
  }, { capture: true });
}
