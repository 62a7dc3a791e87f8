import { once } from 'node:events';
import { existsSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { TestDaemon } from '../fixtures/daemon.js';
import { networkedBusyboxImage } from '../fixtures/images/images.js';
import { openFilesOf } from '../fixtures/open-files.js';
import { until } from '../fixtures/until.js';

jest.setTimeout(120_000);

/** Node raises an uncaught error when it collects a file that is still open. */
let daemon: TestDaemon;
const LEFT_OPEN = 'a file was left open';

beforeAll(async () => {
  const environment = { NODE_OPTIONS: `--require "${join(import.meta.dirname, '../fixtures/faults-on-request.cjs')}"` };
  daemon = await TestDaemon.start({ flags: ['--fake'], name: 'uncaught', environment });
});
afterAll(() => daemon.dispose());

async function cause(fault: 'none' | 'forgotten file' | 'error'): Promise<void> {
  const path = join(daemon.dir, 'fault');
  writeFileSync(path, fault);
  process.kill(daemon.pid, 'SIGUSR2');
  await until(() => !existsSync(path) || !daemon.isRunning, 30_000, 'the daemon to obey');
}

test('a member that hangs up before it gets an image leaves no file open', async () => {
  const { metadataPath, fingerprint } = await networkedBusyboxImage(join(daemon.dir, 'fixture'));
  daemon.ok(['image', 'import', metadataPath]);
  const request = `GET /internal/cluster/images/${fingerprint}/metadata HTTP/1.1\r\nHost: incus\r\nConnection: close\r\n\r\n`;
  const ask = () => connect(join(daemon.dir, 'unix.socket'));
  for (let count = 0; count < 20; count++) {
    const impatient = ask();
    impatient.write(request, () => impatient.destroy());
    await once(impatient, 'close');
  }
  const patient = ask().setEncoding('latin1');
  patient.write(request);
  expect((await patient.toArray()).join('')).toMatch(/^HTTP\/1.1 200 /);

  await until(() => !openFilesOf(String(daemon.pid)).some((path) => path.includes(fingerprint)), 30_000, 'the image to be closed');
  await cause('none');
  expect(daemon.log).not.toContain(LEFT_OPEN);
});

test('a forgotten file is logged with its name, and the daemon goes on', async () => {
  await cause('forgotten file');
  await until(() => daemon.log.includes(LEFT_OPEN), 30_000, 'the line in the log');
  expect(daemon.log).toContain(join(daemon.dir, 'fault'));
  expect(daemon.ok(['project', 'list', '--format', 'csv'])).toContain('default');
});

test('any other uncaught error ends the daemon', async () => {
  await cause('error');
  expect(daemon.isRunning).toBe(false);
  expect(daemon.log).toMatch(/the daemon stops.*an error on request|an error on request.*the daemon stops/);
});
