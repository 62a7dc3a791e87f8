import { once } from 'node:events';
import { PassThrough } from 'node:stream';
import { expect, test } from '@jest/globals';
import { boundedOutcome } from './bounded-command.js';

test('a command whose output has closed before its session arrives has ended', async () => {
  const stdout = new PassThrough();
  await once(stdout.destroy(), 'close');
  const ignore = (): void => undefined;
  const session = {
    stdin: new PassThrough(),
    stdout,
    stderr: undefined,
    exited: Promise.resolve(0),
    resize: ignore,
    signal: ignore,
    abort: ignore,
  };
  expect(await boundedOutcome(session, new AbortController().signal)).toMatchObject({ status: 0 });
});
