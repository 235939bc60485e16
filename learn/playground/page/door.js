/* The page draws what the world says. It decides nothing: every deed goes to the world, every picture comes from it. */
const [encoder, decoder] = [new TextEncoder(), new TextDecoder()];
let program, world;
/* The link of the current run and its moment, from which a world that has crashed is rebuilt. */
let known = '', now = 0;

export async function load() {
  const packed = document.getElementById('world');
  let data = (await fetch('data:application/octet-stream;base64,' + packed.textContent)).body;
  if (packed.dataset.packed) data = data.pipeThrough(new DecompressionStream('gzip'));
  program = await WebAssembly.compile(await new Response(data).arrayBuffer());
  world = new WebAssembly.Instance(program).exports;
}

function exchange(line) {
  // The world refuses a line that fills all of its room.
  const text = encoder.encode(line).subarray(0, world.room());
  new Uint8Array(world.memory.buffer, world.input(), text.length).set(text);
  const answer = world.tell(text.length);
  const place = Number(answer & 0xffffffffn);
  return JSON.parse(decoder.decode(new Uint8Array(world.memory.buffer, place, Number(answer >> 32n))));
}

/* Says a line to the world, and returns its answer. A line on which it panics is refused. */
export function tell(line) {
  try {
    const answer = exchange(line);
    now = answer?.now ?? now;
    return answer;
  } catch {
    world = new WebAssembly.Instance(program).exports;
    exchange('open ' + known);
    exchange('to ' + now);
    return { refused: 'The simulator has failed on this input. The run is as it was before.' };
  }
}

/* Notes that the run has changed, and returns its link. */
export function remember() {
  known = tell('link');
  return known;
}
