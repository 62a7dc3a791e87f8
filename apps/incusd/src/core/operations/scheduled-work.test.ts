import { beforeEach, expect, jest, test } from '@jest/globals';
import { Fault } from '@incus/base/fault.js';
import { pino } from 'pino';
import type { EventHub } from '../events/event-hub.js';
import type { ThisMember } from '../member/this-member.js';
import { OperationsService } from './operations.service.js';
import { runScheduled } from './scheduled-work.js';

let lines: string[];
let operations: OperationsService;
let stopping: AbortController;

beforeEach(() => {
  lines = [];
  stopping = new AbortController();
  const events = { publish: () => undefined } as unknown as EventHub;
  const log = pino({ level: 'info' }, { write: (line) => void lines.push(line) });
  operations = new OperationsService(events, () => 'one', log, { id: 1 } as ThisMember);
});

/** Runs the work on some names. @returns Those it was called for. */
async function run(items: readonly string[], work: (item: string) => Promise<void> = async () => undefined): Promise<string[]> {
  const done: string[] = [];
  await runScheduled(operations, {
    description: 'Cleaning up',
    items,
    project: () => 'default',
    name: (item) => `default/${item}`,
    work: async (item) => {
      done.push(item);
      await work(item);
    },
    stopping: stopping.signal,
  });
  return done;
}

test('success is not logged', async () => {
  expect(await run(['a', 'b'])).toEqual(['a', 'b']);
  expect(lines).toEqual([]);
});

test('without anything to do there is no operation', async () => {
  const begin = jest.spyOn(operations, 'begin');
  await run([]);
  expect(begin).not.toHaveBeenCalled();
});

test('what fails is logged once, by name, and does not stop the others', async () => {
  const done = await run(['a', 'b', 'c'], async (item) => {
    if (item === 'a') throw new Fault('conflict', 'Instance is busy');
    if (item === 'b') throw new Error('no such table');
  });
  expect(done).toEqual(['a', 'b', 'c']);
  expect(lines).toHaveLength(1);
  const { level, description, err } = JSON.parse(lines[0] ?? '') as { level: number; description: string; err: { message: string } };
  expect([level, description]).toEqual([50, 'Cleaning up']);
  expect(err.message).toContain('default/a: Instance is busy\ndefault/b: Unexpected ');
  expect(err.message).toContain('no such table');
});

test('a daemon that stops finishes the item in progress only', async () => {
  expect(await run(['a', 'b'], async () => stopping.abort())).toEqual(['a']);
  expect(lines).toEqual([]);
});
