import { describe, expect, test } from '@jest/globals';
import { Fault, faultFrom, invalid, messageOf, publicMessageOf, publicMessageOn } from './fault.js';

describe('what clients are told', () => {
  test('of a fault is its message', () => expect(publicMessageOf(invalid('No name provided'))).toBe('No name provided'));
  test.each([
    [new Error('UNIQUE constraint failed: profiles.name'), 'error'],
    [Object.assign(new Error('SELECT secret: disk I/O error'), { code: 'SQLITE_IOERR' }), 'SQLITE_IOERR'],
    [new TypeError("Cannot read properties of undefined (reading 'id')"), 'TypeError'],
    ['text', 'error'],
    [undefined, 'error'],
    [null, 'error'],
  ])('of %p is its kind and where to look, not its text', (error, kind) =>
    expect(publicMessageOf(error)).toBe(`Unexpected ${kind} in incusd; its log has the details`),
  );

  test('of a connection that ended early says who closed it', () => {
    const error = Object.assign(new Error('socket hang up'), { code: 'ECONNRESET' });
    for (const text of [messageOf(error), publicMessageOf(error)])
      expect(text).toBe('the other side closed the connection before it answered');
  });

  test('names the cluster member if the cause lies on its host', () => {
    const error = Object.assign(new Error('ENOSPC: no space left on device, write'), { syscall: 'write' });
    expect(publicMessageOn('m3', faultFrom('Failed to copy', error))).toBe(
      'Failed to copy: ENOSPC: no space left on device (on cluster member "m3")',
    );
    expect(publicMessageOn(undefined, error)).toBe('ENOSPC: no space left on device');
    expect(publicMessageOn('m3', invalid('No name provided'))).toBe('No name provided');
  });

  test('of a failed system call is the error, not the path', () => {
    const error = Object.assign(new Error("ENOSPC: no space left on device, write '/var/lib/x'"), { syscall: 'write' });
    expect(publicMessageOf(error)).toBe('ENOSPC: no space left on device');
  });
});

test('a wrapped failure keeps its kind and its cause', () => {
  const cause = new Error('SELECT * FROM secrets');
  expect(faultFrom('Failed to look', cause)).toMatchObject({
    kind: 'internal',
    message: expect.stringMatching(/^Failed to look: Unexpected error/),
    cause,
  });
  expect(faultFrom('Failed to look', new Fault('conflict', 'in use'))).toMatchObject({
    kind: 'conflict',
    message: 'Failed to look: in use',
  });
});
