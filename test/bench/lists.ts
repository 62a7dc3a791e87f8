/**
 * What long lists cost: each at a tenth of its limit and at the limit. Figures are CPU time of the daemon's main thread, which other
 * work on the machine changes little. Fails when cost grows faster than the list, or when the event loop is held for too long.
 * `npm run bench:lists -- WORD` measures the lists with that word in their name, and writes nothing.
 */
import { readFileSync } from 'node:fs';
import { Agent, request } from 'node:http';
import { join } from 'node:path';
import { TestDaemon } from '../fixtures/daemon.js';
import { type ApiRequest, LIST_REQUESTS, type ListRequest, SET_UP } from './list-requests.js';
import { LIST_RULES, type ListRules } from './list-rules.js';
import { conditions, writeResult } from './results.js';

const ROUNDS = 5;
const HOLD_MAX_MS = 100;
/** Ten times the list may cost this many times as much; below the floor, noise decides. */
const GROWTH_MAX = 20;
const FLOOR_MS = 2;

interface Cost {
  readonly totalMs: number;
  /** The most CPU time between two answers to other requests. */
  readonly holdMs: number;
}

interface Envelope {
  readonly error: string;
  readonly operation: string;
  readonly metadata: { readonly err?: string } | null;
}

const cpuMs = (pid: number): number => Number(readFileSync(`/proc/${pid}/task/${pid}/schedstat`, 'utf8').split(' ')[0]) / 1e6;

const median = (values: readonly number[]): number => values.toSorted((a, b) => a - b)[values.length >> 1] ?? 0;

class Api {
  private readonly agent = new Agent({ keepAlive: true });

  constructor(readonly daemon: TestDaemon) {}

  /** @returns The error of the request or of its operation; empty when there is none. */
  async send([method, path, body]: ApiRequest): Promise<string> {
    const text = await new Promise<string>((resolve, reject) => {
      const socketPath = join(this.daemon.dir, 'unix.socket');
      request({ socketPath, method, path, agent: this.agent, headers: { 'content-type': 'application/json' } }, (answer) => {
        const chunks: Buffer[] = [];
        answer.on('data', (chunk: Buffer) => chunks.push(chunk)).on('end', () => resolve(Buffer.concat(chunks).toString()));
      })
        .on('error', reject)
        .end(body === undefined ? undefined : JSON.stringify(body));
    });
    const { error, operation, metadata } = JSON.parse(text) as Envelope;
    return operation ? this.send(['GET', `${operation}/wait`]) : error || (metadata?.err ?? '');
  }

  async all(requests: readonly ApiRequest[] = []): Promise<void> {
    for (const one of requests) {
      const error = await this.send(one);
      if (error !== '') throw new Error(`${one[0]} ${one[1]}: ${error}`);
    }
  }

  close(): void {
    this.agent.destroy();
  }
}

/** @param isProbed Another client asks all the time, which shows the longest hold but adds to the total. */
async function once(api: Api, list: ListRequest, count: number, isProbed: boolean): Promise<number> {
  const asked = list.request(count);
  await api.all(list.before?.(count));
  const state = { isRunning: true, last: cpuMs(api.daemon.pid), longest: 0 };
  const answer = api.send(asked).finally(() => (state.isRunning = false));
  if (!isProbed) await answer;
  do {
    await api.send(['GET', '/']);
    const now = cpuMs(api.daemon.pid);
    [state.longest, state.last] = [Math.max(state.longest, now - state.last), now];
  } while (state.isRunning);
  const error = await answer;
  if ((error !== '') !== (list.isRefused === true)) throw new Error(`${list.name}, ${count}: ${error.slice(0, 300) || 'was not refused'}`);
  await api.all(list.after?.(count));
  return state.longest;
}

async function costOfRequest(api: Api, list: ListRequest, count: number): Promise<Cost> {
  const [totals, holds]: [number[], number[]] = [[], []];
  for (let round = 0; round < ROUNDS; round++) {
    totals.push(await once(api, list, count, false));
    holds.push(await once(api, list, count, true));
  }
  return { totalMs: median(totals), holdMs: median(holds) };
}

function costOfRules(list: ListRules, count: number): Cost {
  const work = list.prepare(count);
  const rounds = Array.from({ length: ROUNDS }, () => {
    const before = cpuMs(process.pid);
    work();
    // The kernel updates the figure when the thread sleeps.
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1);
    return cpuMs(process.pid) - before;
  });
  return { totalMs: median(rounds), holdMs: median(rounds) };
}

function rowOf({ name, most }: ListRequest | ListRules, small: Cost, large: Cost): string {
  const isFine = large.holdMs <= HOLD_MAX_MS && large.totalMs <= GROWTH_MAX * Math.max(small.totalMs, FLOOR_MS);
  if (!isFine) process.exitCode = 1;
  const figures = [small.totalMs, large.totalMs, large.holdMs].map((ms) => ms.toFixed(0));
  const row = `| ${name} | ${most.toLocaleString('en')} | ${figures.join(' | ')}${isFine ? '' : ' (too slow)'} |`;
  console.log(row);
  return row;
}

const word = process.argv.slice(2).find((argument) => !argument.startsWith('--')) ?? '';
const isAsked = ({ name }: { readonly name: string }): boolean => name.includes(word);
const rows: string[] = [];
const api = new Api(await TestDaemon.start({ name: 'bench-lists', flags: ['--fake'] }));
try {
  await api.all(SET_UP);
  for (const list of LIST_REQUESTS.filter(isAsked))
    rows.push(rowOf(list, await costOfRequest(api, list, Math.round(list.most / 10)), await costOfRequest(api, list, list.most)));
} finally {
  api.close();
  await api.daemon.dispose();
}
for (const list of LIST_RULES.filter(isAsked))
  rows.push(rowOf(list, costOfRules(list, Math.round(list.most / 10)), costOfRules(list, list.most)));
if (word === '') {
  const head = '| List | Entries | CPU ms at a tenth | CPU ms | Longest hold, ms |\n|---|--:|--:|--:|--:|';
  writeResult(
    'lists',
    `## Long lists\n\nWritten by \`npm run bench:lists\`: CPU time of the daemon's main thread. Medians of ${ROUNDS} rounds. ${conditions()}\n\n${head}\n${rows.join('\n')}`,
  );
}
