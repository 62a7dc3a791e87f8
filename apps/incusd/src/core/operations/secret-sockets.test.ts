import { expect, test } from '@jest/globals';
import { SecretSockets } from './secret-sockets.js';

const activeTimers = (): number => process.getActiveResourcesInfo().filter((kind) => kind === 'Timeout').length;

test('the wait for a client times out, and does not keep the process alive', async () => {
  const before = activeTimers();
  const waiting = new SecretSockets(['control']).wait(['control'], new AbortController().signal, 1);
  expect(activeTimers()).toBe(before);
  await expect(waiting).rejects.toThrow('Timed out waiting for websockets to connect');
});
