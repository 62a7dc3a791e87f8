import { expect, test } from '@jest/globals';
import { complaintOf, Retries } from './restic-complaints.js';

const failed = (request: string, cause = '503'): string => `${request} returned error, retrying after 1.2s: ${cause}`;

test('a request ends the run only when it fails again after a minute', () => {
  const retries = new Retries('It');
  expect(retries.note(failed('Save(<data/aa>)'), 0)).toBe(true);
  expect(retries.note(failed('Save(<data/bb>)'), 70_000)).toBe(true);
  expect(retries.note('Save(<data/aa>) operation successful after 1 retries', 80_000)).toBe(true);
  expect(retries.note('Fatal: other', 90_000)).toBe(false);
  expect(() => retries.note(failed('Save(<data/bb>)'), 130_000)).toThrow('It cannot be written: 503');
});

test('a bucket that does not exist is a missing repository', () => {
  expect(() => new Retries('It').note(failed('Stat(<config/>)', 'The specified bucket does not exist'), 0)).toThrow(
    expect.objectContaining({ failure: 'missing' }),
  );
});

test('errors about files are told from other lines, whatever those hold', () => {
  expect(complaintOf('{"message_type":"error","error":{"message":"denied"},"item":"/a"}')).toEqual({ text: '/a: denied', isOfFile: true });
  for (const line of ['{', '{}', '{"error":null}', '{"message_type":"exit_error","message":"x"}', ''])
    expect(complaintOf(line).isOfFile).toBe(false);
});
