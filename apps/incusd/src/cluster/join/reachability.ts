import { connect, createServer } from 'node:net';
import { Fault, messageOf } from '@incus/base/fault.js';
import { parseHostPort } from '@incus/base/host-port.js';

const ANSWER_MS = 3_000;

/** Tries a TCP connection. @param address `host:port`, IPv6 in brackets. @returns The reason if it fails. */
export function whyUnreachable(address: string): Promise<string | undefined> {
  return new Promise((resolve) => {
    const socket = connect(parseHostPort(address));
    const end = (problem: string | undefined): void => {
      socket.destroy();
      resolve(problem);
    };
    socket.setTimeout(ANSWER_MS, () => end('no answer'));
    socket.once('connect', () => end(undefined));
    socket.once('error', (error) => end(wordsFor(error)));
  });
}

const WORDS: Readonly<Record<string, string>> = {
  EADDRINUSE: 'address already in use',
  EADDRNOTAVAIL: 'this server does not have that address',
  ECONNREFUSED: 'connection refused',
  EHOSTUNREACH: 'no route to host',
  ENETUNREACH: 'no route to host',
  ENOTFOUND: 'no such host',
  ETIMEDOUT: 'no answer',
};

/** A socket error in an operator's words. */
export function wordsFor(error: unknown): string {
  const cause = error instanceof Fault && error.cause !== undefined ? error.cause : error;
  return WORDS[(cause as NodeJS.ErrnoException).code ?? ''] ?? messageOf(cause);
}

/** Accepts connections at an address while `work` runs, so that others can see whether they reach it. */
export async function whileListening<T>(address: string, work: (problem: string | undefined) => Promise<T>): Promise<T> {
  const server = createServer((socket) => socket.destroy());
  const problem = await new Promise<string | undefined>((resolve) => {
    server.once('error', (error) => resolve(wordsFor(error)));
    server.listen(parseHostPort(address), () => resolve(undefined));
  });
  try {
    return await work(problem);
  } finally {
    if (problem === undefined) await new Promise((resolve) => server.close(resolve));
  }
}
