/** The SSH listener in the bundled client, whose build shortens names and replaces the add-ons of ssh2. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, test } from '@jest/globals';
import ssh2 from 'ssh2';
import { TestDaemon } from '../fixtures/daemon.js';
import { until } from '../fixtures/until.js';
import { ROOT } from '../harness/root.js';

async function logIn(port: number): Promise<ssh2.Client> {
  const client = new ssh2.Client().connect({ host: '127.0.0.1', port, username: 'anybody', readyTimeout: 0 });
  await once(client, 'ready');
  return client;
}

test('the listener serves SFTP after a client has left with a refused command', async () => {
  const daemon = await TestDaemon.start({ name: 'file-mount', flags: ['--fake'] });
  daemon.ok(['storage', 'create', 'default', 'dir']);
  daemon.ok(['create', '--empty', 'web', '--storage', 'default']);
  const env = { ...process.env, INCUS_DIR: daemon.dir, INCUS_CONF: join(daemon.dir, 'client') };
  const listener = spawn(join(ROOT, 'bin/incus'), ['file', 'mount', 'web', '--listen', '127.0.0.1:0', '--no-auth'], { env });
  try {
    let output = '';
    listener.stdout.on('data', (chunk: Buffer) => (output += chunk.toString()));
    const port = (): number => Number(/127\.0\.0\.1:(\d+)/.exec(output)?.[1] ?? 0);
    await until(() => port() > 0, 30_000, 'the listener to print its address');

    const first = await logIn(port());
    expect(await new Promise((resolve) => first.exec('ls', resolve))).toMatchObject({ message: 'Unable to exec' });
    await once(first.end(), 'close');

    const second = await logIn(port());
    const sftp = await promisify(second.sftp.bind(second))();
    expect((await promisify(sftp.stat.bind(sftp))('/')).isDirectory()).toBe(true);
    // Killing the listener before this would reset the connection.
    await once(second.end(), 'close');
  } finally {
    listener.kill();
    await daemon.dispose();
  }
});
