/** Piped answers on a server that runs Docker. */
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { afterEach, expect, jest, test } from '@jest/globals';
import type { Server } from '@incus/api/server/server.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import { askPreseed } from './init-questions.js';

const ADDRESS = '127.0.0.1:9443';
/** No cluster, pool, bridge or existing interface. */
const FIRST_ANSWERS = ['no', 'no', 'no', 'no'];

const client = {
  hasExtension: async () => true,
  get: async () => ({ value: [{ detail: 'Set network.manage_firewalls' }] }),
} as unknown as IncusClient;
const server = { config: { 'core.https_address': ADDRESS } } as unknown as Server;

afterEach(() => {
  jest.restoreAllMocks();
  syncBuiltinESMExports();
});

async function configAfter(answers: string): Promise<object> {
  const input = [...Buffer.from(`${[...FIRST_ANSWERS, ...answers.split(',')].join('\n')}\n`)];
  const { readFileSync, readSync, writeSync } = fs;
  const read = (fd: number, buffer: Buffer, ...rest: []): number => {
    if (fd !== 0) return readSync(fd, buffer, ...rest);
    return Buffer.from(input.splice(0, 1)).copy(buffer);
  };
  const write = (fd: number, data: Buffer, ...rest: []): number => (fd > 2 ? writeSync(fd, data, ...rest) : data.length);
  // In an unprivileged container there would be one more question.
  const readFile = (path: string, ...rest: []) => (path === '/proc/self/uid_map' ? '0 0 4294967295' : readFileSync(path, ...rest));
  jest.spyOn(fs, 'readSync').mockImplementation(read as typeof readSync);
  jest.spyOn(fs, 'writeSync').mockImplementation(write as typeof writeSync);
  jest.spyOn(fs, 'readFileSync').mockImplementation(readFile as typeof readFileSync);
  syncBuiltinESMExports();
  return (await askPreseed(client, server)).config;
}

test.each([
  ['yes,no,yes,no', { 'network.manage_firewalls': 'true' }],
  ['no,yes,127.0.0.1,9443,no,no', { 'core.https_address': ADDRESS, 'images.auto_update_interval': '0' }],
])('the answers %s include the one about firewalls', async (answers, config) => {
  expect(await configAfter(answers)).toEqual(config);
});

test('answers that lack the one about firewalls fail', async () => {
  await expect(configAfter('no,yes,no')).rejects.toThrow('EOF');
});
