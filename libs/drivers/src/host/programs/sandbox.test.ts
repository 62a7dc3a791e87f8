import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { release, tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, expect, test } from '@jest/globals';
import { describeIf, testIf } from '../../../../../test/fixtures/skip.js';
import { type Confinement, WRITES_TREES } from './confinement.js';
import { run, sandbox } from './process.js';

const SCOPES_SIGNALS = release().localeCompare('6.12', 'en', { numeric: true }) >= 0;

const base = mkdtempSync(join(tmpdir(), 'sandbox-'));
const at = (name: string): string => join(base, name);
for (const name of ['readable', 'writable', 'owned', 'daemon']) {
  mkdirSync(at(name));
  writeFileSync(at(`${name}/file`), name);
}
writeFileSync(at('token'), 'token', { mode: 0o600 });
symlinkSync(at('readable'), at('link'));
afterAll(() => rmSync(base, { recursive: true }));
afterEach(() => {
  delete process.env['INCUS_SECURITY_SANDBOX'];
  sandbox.ownFolders = [];
});

/** The commands that succeed. */
async function possible(confinement: Confinement, commands: readonly string[]): Promise<string[]> {
  const script = 'for command; do if (eval "$command") >/dev/null 2>&1; then echo "$command"; fi; done';
  const { stdout, stderr } = await run(['bash', '-c', script, 'bash', ...commands], { confinement, cwd: base });
  expect(stderr).toBe('');
  return stdout.split('\n').filter(Boolean);
}

async function expectOnly(confinement: Confinement, allowed: readonly string[], denied: readonly string[]): Promise<void> {
  expect(await possible(confinement, [...allowed, ...denied])).toEqual(allowed);
}

async function statusOf(confinement: Confinement): Promise<Record<string, string>> {
  const { stdout } = await run(['cat', '/proc/self/status'], { confinement });
  return Object.fromEntries(stdout.split('\n').map((line) => line.split(/:\s*/) as [string, string]));
}

test('with the sandbox turned off, a program runs as the daemon, and the reason is known', async () => {
  process.env['INCUS_SECURITY_SANDBOX'] = 'false';
  expect((await statusOf({ user: 'reader' }))['Uid']).toMatch(new RegExp(`^${process.getuid?.()}\t`));
  expect((await sandbox.lack())?.reason).toContain('INCUS_SECURITY_SANDBOX');
});

describeIf(process.getuid?.() === 0 && sandbox.sidecar !== '', 'needs root and the native helper')('a confined program', () => {
  test('has its user and capabilities, and can gain no others', async () => {
    const [none, filtered] = ['0000000000000000', { NoNewPrivs: '1', Seccomp: '2' }];
    expect(await statusOf({ user: 'skopeo' })).toMatchObject({
      ...filtered,
      Uid: '65521\t65521\t65521\t65521',
      CapPrm: none,
      CapBnd: none,
    });
    expect(await statusOf({ user: 'root' })).toMatchObject({ ...filtered, CapPrm: none, CapBnd: none });
    expect(await statusOf({ user: 'root', capabilities: ['chown', 'fowner'] })).toMatchObject({ CapEff: '0000000000000009' });
  });

  testIf(SCOPES_SIGNALS, 'needs Linux 6.12')('signals only its own processes, also as root', async () => {
    await expectOnly({ user: 'root' }, ['kill -0 $$'], [`kill -0 ${process.pid}`]);
    await expectOnly({ user: 'root', signals: true }, [`kill -0 ${process.pid}`], []);
  });

  test('reaches only the files of its confinement', async () => {
    await expectOnly(
      { user: 'lego', reads: [at('link'), at('token'), at('missing')], owns: [at('owned')] },
      ['cat link/file', 'grep token token', 'echo new >owned/file', 'mkdir owned/more', 'touch /tmp/own'],
      ['cat daemon/file', 'ls /etc/shadow', 'ls /proc/1', 'ls /sys', 'touch link/new', 'ln -s /etc owned/link', 'mkfifo owned/pipe'],
    );
    expect([readFileSync(at('owned/file'), 'utf8'), statSync(at('token')).uid]).toEqual(['new\n', 0]);
  });

  test('outside /usr reaches the libraries of its prefix, unless files of the daemon are among them', async () => {
    for (const name of ['bin', 'lib/incus', 'etc']) mkdirSync(at(`prefix/${name}`), { recursive: true });
    for (const name of ['lib', 'etc']) writeFileSync(at(`prefix/${name}/file`), name);
    writeFileSync(at('prefix/bin/program'), `#!/bin/sh\ncat ${at('prefix/lib/file')} ${at('prefix/etc/file')}\n`, { mode: 0o755 });
    const seen = async (): Promise<string> => (await run([at('prefix/bin/program')], { confinement: { user: 'reader' } })).stdout;
    expect(await seen()).toBe('lib');
    sandbox.ownFolders = [at('prefix/lib/incus')];
    expect(await seen()).toBe('');
  });

  test('cannot leave with the capabilities of tar', async () => {
    await expectOnly(
      { user: 'root', capabilities: WRITES_TREES, reads: [at('readable')], writes: [at('writable')] },
      ['chown 5:5 writable/file', 'ln -s /etc writable/link'],
      ['touch readable/file', 'mount -o remount,rw,bind readable', 'unshare --mount true', 'ls daemon', 'lsattr writable/file'],
    );
  });

  test("with the host's files lacks those of the daemon", async () => {
    sandbox.ownFolders = [at('daemon')];
    const never = ['cat daemon/file', 'ls /proc/1', 'ls /dev/tty', 'test -w /etc/passwd'];
    await expectOnly({ user: 'root', host: 'read' }, ['cat readable/file'], ['touch readable/file', ...never]);
    await expectOnly({ user: 'root', host: 'write' }, ['touch readable/file'], never);
  });

  test('reaches the loopback only with a network', async () => {
    const server = createServer((socket) => socket.destroy());
    await once(server.listen(0, '127.0.0.1'), 'listening');
    const connect = `: </dev/tcp/127.0.0.1/${(server.address() as AddressInfo).port}`;
    try {
      await expectOnly({ user: 'skopeo', network: true }, [connect], []);
      await expectOnly({ user: 'reader' }, [], [connect]);
    } finally {
      server.close();
    }
  });

  test('that is missing is named', async () => {
    await expect(run(['no-such-program'], { confinement: { user: 'reader' } })).rejects.toThrow(
      'no-such-program: the program is not installed',
    );
  });
});
