import { FORWARDED } from '../commands/instance/exec-signals.js';
import { QuickBuffer } from './bytes.js';
import { host, needNode } from './host.js';
import { clearTimer, type Deadline, offSignal, onSignal, setTimer, turn } from './loop.js';

/** Globals of Node that the language lacks. */
const process = {
  argv: ['incus', 'incus', ...host.args],
  env: host.env,
  platform: 'linux',
  exit: (code = 0): never => host.exit(code),
  geteuid: () => host.uid,
  on: (name: string, listener: () => void) => onSignal(signalOf(name), listener),
  off: (name: string, listener: () => void) => offSignal(signalOf(name), listener),
  stdin: {
    fd: 0,
    setRawMode: () => needNode('a terminal'),
  },
  stdout: { fd: 1, on: () => undefined },
  stderr: { fd: 2, on: () => undefined },
};

const signalOf = (name: string): number => (FORWARDED as Readonly<Record<string, number>>)[name] ?? needNode(`the signal ${name}`);

class StrictDecoder {
  constructor(private readonly encoding: string) {}

  /** @throws TypeError for bytes that are no UTF-8 */
  decode(bytes: Uint8Array): string {
    if (this.encoding !== 'utf-8') needNode(this.encoding);
    const text = QuickBuffer.prototype.toString.call(bytes);
    const again = QuickBuffer.from(text);
    if (again.length !== bytes.length || again.some((byte, at) => byte !== bytes[at])) throw new TypeError('not UTF-8');
    return text.startsWith('\uFEFF') ? text.slice(1) : text;
  }
}

const missing = (name: string): PropertyDescriptor => ({ configurable: true, get: () => needNode(name) });

Object.assign(globalThis, {
  Buffer: QuickBuffer,
  TextDecoder: StrictDecoder,
  process,
  turn,
  setTimeout: setTimer,
  clearTimeout: clearTimer,
  AbortSignal: { timeout: (ms: number) => ({ untilMs: host.now() + ms }) satisfies Deadline },
  // What commands clone is what a server sent.
  structuredClone: (value: unknown): unknown => JSON.parse(JSON.stringify(value)),
  performance: { now: () => host.now() },
});
for (const name of ['AbortController', 'Intl', 'URL', 'URLSearchParams', 'setInterval'])
  Object.defineProperty(globalThis, name, missing(name));
