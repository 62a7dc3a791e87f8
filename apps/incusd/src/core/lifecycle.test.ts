import { expect, test } from '@jest/globals';
import { Lifecycle } from './lifecycle.js';
import { sync, unavailable } from './http/reply.js';
import { InternalController } from '../server/internal.controller.js';
import type { SqlService } from '../server/sql.service.js';

test('whoever waits for the daemon waits for the instances that start with it, whether they can or not', async () => {
  const lifecycle = new Lifecycle();
  const controller = new InternalController(lifecycle, {} as SqlService);
  let fail: (why: Error) => void = () => {};
  const started = lifecycle.autostarts(new Promise((_, reject) => (fail = reject)));
  expect(controller.ready()).toEqual(unavailable('Daemon is not ready yet'));
  lifecycle.ready();
  expect(controller.ready()).toEqual(unavailable('Instances are starting'));
  lifecycle.admit('GET', '/1.0/instances');
  fail(new Error('no room'));
  await expect(started).rejects.toThrow('no room');
  expect(controller.ready()).toEqual(sync());
});

test('the daemon serves during the work before a host shutdown, and SIGTERM then continues that shutdown at once', () => {
  const lifecycle = new Lifecycle();
  lifecycle.beforeHostStop = () => new Promise(() => undefined);
  lifecycle.ready();
  const host = { force: false, host: true };
  expect([lifecycle.requestStop(host), lifecycle.requestStop(host), lifecycle.phase]).toEqual([true, false, 'ready']);
  lifecycle.requestStop({ force: false, host: false });
  expect([lifecycle.phase, lifecycle.stopRequest]).toEqual(['stopping', host]);
});
