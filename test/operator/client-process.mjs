/**
 * Runs the built `incus` for each message from the parent, without starting Node again. Every command gets fresh modules, and its own
 * arguments, environment and standard streams.
 */
import { subscribe } from 'node:diagnostics_channel';
import fs from 'node:fs';
import { createRequire } from 'node:module';
import { compileFunction } from 'node:vm';

/** @typedef {import('./clients.js').Invocation} Invocation */
/** @typedef {import('./clients.js').Reply} Reply */

const bundle = process.argv[2] ?? '';
const load = createRequire(bundle);
const main = compileFunction(fs.readFileSync(bundle, 'latin1'), ['require', 'process'], { filename: bundle });

/** @type {import('node:net').Socket[]} */
const sockets = [];
/** @type {string[]} */
const requests = [];
subscribe('net.client.socket', (message) => sockets.push(/** @type {{ socket: import('node:net').Socket }} */ (message).socket));
subscribe('http.client.request.start', (message) => {
  const { method, path } = /** @type {{ request: import('node:http').ClientRequest }} */ (message).request;
  requests.push(`${method} ${path.replace(/\?.*/, '')}`);
});

/** @param {Invocation} invocation @returns {Promise<Reply>} */
async function run({ args, environment, input }) {
  const output = ['', '', ''];
  let unread = Buffer.from(input);
  const files = {
    ...fs,
    /** @param {number} fd @param {Buffer} bytes @param {number} at @param {number} [length] @param {number} [position] */
    writeSync(fd, bytes, at, length, position) {
      if (fd > 2) return fs.writeSync(fd, bytes, at, length, position);
      output[fd] += bytes.toString();
      return bytes.length;
    },
    /** @param {number} fd @param {Buffer} bytes @param {number} at @param {number} length @param {number | null} position */
    readSync(fd, bytes, at, length, position) {
      if (fd > 0) return fs.readSync(fd, bytes, at, length, position);
      const count = unread.copy(bytes, at, 0, length);
      unread = unread.subarray(count);
      return count;
    },
  };
  /** @type {number} */
  const status = await new Promise((exit) => {
    /** @type {Record<string | symbol, unknown>} */
    const own = { argv: [process.execPath, bundle, ...args], env: { ...environment }, exit };
    const require = (/** @type {string} */ name) => (name === 'node:fs' ? files : load(name));
    main(require, new Proxy(process, { get: (real, key) => own[key] ?? Reflect.get(real, key) }));
  });
  for (const socket of sockets.splice(0)) socket.destroy();
  return { status, stdout: output[1] ?? '', stderr: output[2] ?? '', requests: requests.splice(0) };
}

process.on('message', (/** @type {Invocation} */ invocation) => void run(invocation).then((reply) => process.send?.(reply)));
process.on('disconnect', () => process.exit());
