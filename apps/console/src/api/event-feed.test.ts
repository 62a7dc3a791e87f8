import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { EventFeed } from './event-feed.js';

class Socket extends EventTarget {
  constructor(readonly url: string) {
    super();
  }
  close(): void {}
  emit(type: string, data?: object): void {
    this.dispatchEvent(Object.assign(new Event(type), { data: JSON.stringify(data) }));
  }
}

let sockets: Socket[];
let revisions: unknown[];
let reachable: boolean[];
let blocks: number;
let answers: boolean;
let feed: EventFeed;

const last = (): Socket => sockets.at(-1)!;
const send = (...numbers: number[]): void => numbers.forEach((revision) => last().emit('message', { type: 'lifecycle', revision }));
async function close(): Promise<void> {
  last().emit('close');
  await jest.advanceTimersByTimeAsync(3000);
}

beforeEach(() => {
  jest.useFakeTimers();
  [sockets, revisions, reachable, answers, blocks] = [[], [], [], true, 0];
  feed = new EventFeed(
    {},
    {
      open: (url) => sockets[sockets.push(new Socket(url)) - 1]!,
      probe: async () => answers,
      onEvent: ({ revision }) => revisions.push(revision),
      onOpen: () => undefined,
      onBlocked: () => blocks++,
      onReachable: (state) => reachable.push(state),
    },
  );
  last().emit('open');
});

afterEach(() => {
  feed.stop();
  jest.useRealTimers();
});

test('it resumes by revision after a long outage, and delivers each event once', async () => {
  send(7, 8);
  answers = false;
  for (let attempt = 0; attempt < 5; attempt++) await close();
  expect([last().url, reachable.at(-1)]).toEqual(['/1.0/events?since=7&resumes=true', false]);
  last().emit('open');
  send(8, 9);
  expect([revisions, reachable.at(-1)]).toEqual([[7, 8, 9], true]);
});

test('it starts afresh when a server that answers refuses the revision', async () => {
  send(7);
  for (let attempt = 0; attempt < 3; attempt++) await close();
  expect(last().url).toBe('/1.0/events?resumes=true');
  send(2);
  expect(revisions).toEqual([7, 2]);
});

test('it notices a server that has frozen without closing the websocket', async () => {
  answers = false;
  await jest.advanceTimersByTimeAsync(11_000);
  expect([reachable.at(-1), sockets.length]).toEqual([false, 2]);
});

test('it reports blocked events after three refusals by a server that answers, and not during an outage', async () => {
  answers = false;
  for (let attempt = 0; attempt < 4; attempt++) await close();
  answers = true;
  for (let attempt = 0; attempt < 2; attempt++) await close();
  expect(blocks).toBe(0);
  await close();
  expect(blocks).toBe(1);
});

test('it reports a handshake that gets no answer, and tries again', async () => {
  await close();
  await jest.advanceTimersByTimeAsync(12_000);
  expect([blocks, sockets.length]).toEqual([1, 3]);
});
