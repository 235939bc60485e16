'use strict';
/* The page draws what the world says. It decides nothing: every deed goes to the world, every picture comes from it. */
const $ = (id) => document.getElementById(id);
const SVG = 'http://www.w3.org/2000/svg';

/* Says a line to the world, and returns its answer. */
let tell;

async function load() {
  const packed = $('world');
  let data = (await fetch('data:application/octet-stream;base64,' + packed.textContent)).body;
  if (packed.dataset.packed) data = data.pipeThrough(new DecompressionStream('gzip'));
  const bytes = await new Response(data).arrayBuffer();
  const world = (await WebAssembly.instantiate(bytes)).instance.exports;
  const [encoder, decoder] = [new TextEncoder(), new TextDecoder()];
  tell = (line) => {
    const text = encoder.encode(line).subarray(0, world.room());
    new Uint8Array(world.memory.buffer, world.input(), text.length).set(text);
    const answer = world.tell(text.length);
    const place = Number(answer & 0xffffffffn);
    return JSON.parse(decoder.decode(new Uint8Array(world.memory.buffer, place, Number(answer >> 32n))));
  };
}

function el(name, attributes = {}, parent) {
  const node = document.createElementNS(SVG, name);
  for (const key in attributes) node.setAttribute(key, attributes[key]);
  if (parent) parent.append(node);
  return node;
}
/* Nothing is touched that is as it should be: a frame has 16 ms, and a screen reader says what changes. */
function set(node, name, value) { if (node.getAttribute(name) !== String(value)) node.setAttribute(name, value); }
function write(node, words) { if (node.textContent !== words) node.textContent = words; }
function html(node, words) { if (node.written !== words) node.innerHTML = node.written = words; }
/* The colour of a term. */
const hue = (term) => term ? (term - 1) % 7 + 1 : 0;
const seconds = (ticks) => (ticks / 10000).toFixed(3) + ' s';
