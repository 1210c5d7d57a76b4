"use strict";
// The core and its simulator: questions in, answers out, both as JSON. A failed assertion ends a module, which
// can still tell what it said; the next question goes to a new one.
let program, core;
const encoder = new TextEncoder(), decoder = new TextDecoder();
const begin = () => core = new WebAssembly.Instance(program).exports;
const read = (place, length) => decoder.decode(new Uint8Array(core.memory.buffer, place, length));

function answer(question) {
  const bytes = encoder.encode(question);
  const place = core.alloc(bytes.length);
  new Uint8Array(core.memory.buffer, place, bytes.length).set(bytes);
  try {
    const length = core.call();
    return read(core.response(), length);
  } catch {
    const words = read(core.panic_message(), core.panic_message_length());
    begin();
    return JSON.stringify({ ended: words });
  }
}

onmessage = ({ data }) => {
  if (data.program) {
    program = new WebAssembly.Module(data.program);
    begin();
  } else postMessage([data[0], answer(data[1])]);
};
