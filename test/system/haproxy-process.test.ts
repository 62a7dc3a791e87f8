import { once } from 'node:events';
import { appendFileSync, copyFileSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { globalSection, HAPROXY_CONFIG, HaproxyProcess } from '@incus/drivers/haproxy/haproxy.process.js';
import { supervisor } from '@incus/drivers/host/helpers/supervisor.js';
import { inspectProcess } from '@incus/drivers/host/kernel/detached.js';
import { findProgram } from '@incus/drivers/host/programs/find-program.js';

const CONFIG = `${globalSection('ingress').join('\n')}
  maxconn 100
frontend web
  mode http
  timeout client 1m
  bind unix@web.sock
  http-request return status 200 content-type text/plain lf-string "%[str(word),map(words)]"
`;

const haproxy = new HaproxyProcess(mkdtempSync(join(tmpdir(), 'haproxy-')));
afterAll(() => haproxy.remove());

test('an adopted HAProxy reloads, survives invalid files, and changes reach its old workers', async () => {
  await haproxy.write(Object.entries({ [HAPROXY_CONFIG]: CONFIG, words: '' }));
  await haproxy.load();
  const client = connect(join(haproxy.directory, 'web.sock'));
  await once(client, 'connect');
  client.write('GET / HTTP/1.1\r\n');

  const adopted = new HaproxyProcess(haproxy.directory);
  await adopted.load();
  expect((await adopted.api.workers()).pids.map((pid) => inspectProcess(pid)?.uid)).toEqual([65_524, 65_524]);
  await adopted.write([[HAPROXY_CONFIG, `${CONFIG}  nonsense\n`]]);
  await expect(adopted.load()).rejects.toThrow("unknown keyword 'nonsense'");

  await adopted.api.forEachWorker((pid) => adopted.api.ask(pid, { line: 'add map words', payload: 'other one\n\nword new' }));
  client.write('Host: web\r\nConnection: close\r\n\r\n');
  expect((await client.toArray()).join('')).toMatch(/new$/);
  await adopted.stop();
  expect(await haproxy.find()).toBeUndefined();
});

test('HAProxy stays outdated until a reload with the new program succeeds', async () => {
  const programs = mkdtempSync(join(tmpdir(), 'programs-'));
  const stock = (await findProgram('haproxy')) ?? '';
  const install = (version: string): void => {
    copyFileSync(stock, join(programs, 'new'));
    appendFileSync(join(programs, 'new'), version);
    renameSync(join(programs, 'new'), join(programs, 'haproxy'));
  };
  const path = process.env['PATH'];
  const upgraded = new HaproxyProcess(mkdtempSync(join(tmpdir(), 'haproxy-')), { kind: 'egress', reconcile: async () => undefined });
  try {
    process.env['PATH'] = `${programs}:${path}`;
    install('1');
    await upgraded.write(Object.entries({ [HAPROXY_CONFIG]: CONFIG, words: '' }));
    await upgraded.load();
    await upgraded.load();
    expect(upgraded.isOutdated).toBe(false);
    install('2');
    await supervisor.followUpgrades();
    await upgraded.write([[HAPROXY_CONFIG, `${CONFIG}  nonsense\n`]]);
    await expect(upgraded.load()).rejects.toThrow('nonsense');
    expect(upgraded.isOutdated).toBe(true);
    await upgraded.write([[HAPROXY_CONFIG, CONFIG]]);
    await upgraded.load();
    expect(upgraded.isOutdated).toBe(false);
  } finally {
    process.env['PATH'] = path;
    await upgraded.remove();
    rmSync(programs, { recursive: true });
  }
});
