import { spawn } from 'node:child_process';
import { chmodSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { type Flavour, stockClient, stockDaemon, TestDaemon } from '../fixtures/daemon.js';
import { busyboxImage, debianImage, networkedBusyboxImage } from '../fixtures/images/images.js';
import { describeIf } from '../fixtures/skip.js';
import { until } from '../fixtures/until.js';

/** A step may unpack an image, wait for DHCP or for a clean shutdown. */
jest.setTimeout(60_000);

/**
 * What a newcomer does on the first day, through the command line alone: the same script with the stock client on our
 * daemon, with our client on our daemon, and with our client on the stock daemon.
 */
const PAIRS: readonly { readonly client: Flavour; readonly daemon: Flavour; readonly bridge: string; readonly subnet: string }[] = [
  { client: 'stock', daemon: 'ours', bridge: 'fcso0', subnet: '10.117.1' },
  { client: 'ours', daemon: 'ours', bridge: 'fcoo0', subnet: '10.117.2' },
  { client: 'ours', daemon: 'stock', bridge: 'fcos0', subnet: '10.117.3' },
];

const possible = (pair: (typeof PAIRS)[number]): boolean =>
  (pair.client === 'ours' || stockClient() !== undefined) && (pair.daemon === 'ours' || stockDaemon() !== undefined);

for (const pair of PAIRS) {
  describeIf(possible(pair), 'needs stock Incus 6.0')(`${pair.client} client, ${pair.daemon} daemon`, () => {
    let daemon: TestDaemon;
    let work: string;
    const ok = (args: readonly string[], input?: string): string =>
      daemon.ok(args, { client: pair.client, ...(input === undefined ? {} : { input }) });
    const fails = (args: readonly string[]): { status: number; stderr: string } => daemon.incus(args, { client: pair.client });
    const query = <T>(path: string): T => JSON.parse(ok(['query', path])) as T;

    beforeAll(async () => {
      work = mkdtempSync(join(tmpdir(), 'incus-ts-first-'));
      // The container's root is nobody special on the host.
      chmodSync(work, 0o755);
      daemon = await TestDaemon.start({ flavour: pair.daemon, name: `first-${pair.client}-${pair.daemon}` });
    }, 120_000);

    afterAll(async () => {
      await daemon.dispose();
      rmSync(work, { recursive: true, force: true });
    }, 120_000);

    test('admin init --preseed makes pool, bridge and profile', () => {
      const preseed = `config:
  images.auto_update_interval: "0"
networks:
- name: ${pair.bridge}
  type: bridge
  config:
    ipv4.address: ${pair.subnet}.1/24
    ipv4.nat: "true"
    ipv6.address: none
storage_pools:
- name: default
  driver: dir
profiles:
- name: default
  devices:
    root: {path: /, pool: default, type: disk}
    eth0: {name: eth0, network: ${pair.bridge}, type: nic}
`;
      ok(['admin', 'init', '--preseed'], preseed);
      expect(ok(['network', 'list', '--format', 'csv'])).toContain(`${pair.bridge},bridge,YES,${pair.subnet}.1/24`);
      expect(ok(['storage', 'list', '--format', 'csv'])).toContain('default,dir');
      expect(ok(['profile', 'show', 'default'])).toContain(`network: ${pair.bridge}`);
      expect(ok(['config', 'show'])).toContain('images.auto_update_interval: "0"');
    });

    test('a unified image is imported, listed, shown, exported unchanged', async () => {
      const image = await networkedBusyboxImage(join(work, 'unified'));
      ok(['image', 'import', image.metadataPath, '--alias', 'bb']);
      expect(ok(['image', 'list', '--format', 'csv', '--columns', 'F']).trim()).toBe(image.fingerprint);
      expect(ok(['image', 'info', 'bb'])).toContain(`Fingerprint: ${image.fingerprint}`);
      ok(['image', 'alias', 'create', 'other/name', image.fingerprint]);
      expect(ok(['image', 'alias', 'list', '--format', 'csv'])).toContain('other/name');
      ok(['image', 'export', 'bb', join(work, 'out')]);
      expect(readFileSync(join(work, 'out.tar.xz')).equals(readFileSync(image.metadataPath))).toBe(true);
    });

    test('a split image is imported and its parts come back', async () => {
      const image = await busyboxImage(join(work, 'split'), { split: true, compression: 'gz' });
      ok(['image', 'import', image.metadataPath, image.rootfsPath ?? '', '--alias', 'split']);
      expect(ok(['image', 'list', 'split', '--format', 'csv', '--columns', 'F']).trim()).toBe(image.fingerprint);
      ok(['image', 'delete', 'split']);
    });

    test('launch gives a running unprivileged container with an address from the bridge', async () => {
      ok(['launch', 'bb', 'c1']);
      expect(ok(['list', '--format', 'csv', '--columns', 'ns'])).toBe('c1,RUNNING\n');
      await until(() => ok(['list', '--format', 'csv', '--columns', '4']).includes(`${pair.subnet}.`), 20_000, 'an address by DHCP');
      const { pid } = query<{ pid: number }>('/1.0/instances/c1/state');
      expect(Number(/^Uid:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1])).toBeGreaterThan(0);
      expect(ok(['info', 'c1'])).toContain('Status: RUNNING');
    });

    test('exec keeps the streams apart and hands back the exit status', () => {
      expect(ok(['exec', 'c1', '--', 'cat'], 'through stdin')).toBe('through stdin');
      const both = daemon.incus(['exec', 'c1', '--', 'sh', '-c', 'echo out; echo err >&2; exit 7'], { client: pair.client });
      expect(both).toMatchObject({ status: 7, stdout: 'out\n', stderr: 'err\n' });
      expect(fails(['exec', 'c1', '--', 'no-such-command']).status).toBe(127);
      expect(fails(['exec', 'c1', '--', '/etc/passwd']).status).toBe(126);
      expect(ok(['exec', 'c1', '--cwd', '/tmp', '--env', 'WORD=here', '--user', '65534', '--', 'sh', '-c', 'pwd; echo $WORD; id -u'])).toBe(
        '/tmp\nhere\n65534\n',
      );
    });

    test('exec with a terminal has one, of the right size', async () => {
      const output = await inTerminal(['exec', 'c1', '--', 'sh', '-c', 'test -t 0 && test -t 1 && stty size'], daemon, pair.client, {
        rows: 33,
        columns: 101,
      });
      expect(output).toContain('33 101');
    });

    test('a command that is killed reports the signal', () => {
      expect(fails(['exec', 'c1', '--', 'sh', '-c', 'kill -9 $$']).status).toBe(137);
    });

    test('files go in and out, by name and by tree, with mode and owner', () => {
      writeFileSync(join(work, 'hello.txt'), 'hello\n', { mode: 0o640 });
      ok(['file', 'push', join(work, 'hello.txt'), 'c1/root/hello.txt', '--uid', '7', '--gid', '8', '--mode', '0600']);
      expect(ok(['exec', 'c1', '--', 'stat', '-c', '%a %u %g', '/root/hello.txt'])).toBe('600 7 8\n');
      ok(['file', 'pull', 'c1/root/hello.txt', join(work, 'back.txt')]);
      expect(readFileSync(join(work, 'back.txt'), 'utf8')).toBe('hello\n');
      ok(['file', 'push', '--create-dirs', '--recursive', join(work, 'unified'), 'c1/mnt/']);
      expect(ok(['exec', 'c1', '--', 'ls', '/mnt/unified']).trim().length).toBeGreaterThan(0);
      mkdirSync(join(work, 'special'));
      writeFileSync(join(work, 'special/program'), '');
      chmodSync(join(work, 'special'), 0o1777);
      chmodSync(join(work, 'special/program'), 0o4755);
      ok(['file', 'push', '--recursive', join(work, 'special'), 'c1/mnt/']);
      ok(['file', 'push', join(work, 'hello.txt'), 'c1/mnt/four', '--mode', '2750']);
      // The stock client sends no more than 0777 of a tree, and reads four digits without a 0 as decimal.
      if (pair.client === 'ours')
        expect(ok(['exec', 'c1', '--', 'stat', '-c', '%a', '/mnt/special', '/mnt/special/program', '/mnt/four'])).toBe(
          // The stock daemon drops the special bits.
          pair.daemon === 'ours' ? '1777\n4755\n2750\n' : '777\n755\n750\n',
        );
      ok(['file', 'edit', 'c1/root/hello.txt'], 'edited\n');
      expect(ok(['file', 'pull', 'c1/root/hello.txt', '-'])).toBe('edited\n');
      ok(['file', 'delete', 'c1/root/hello.txt']);
      expect(fails(['file', 'pull', 'c1/root/hello.txt', '-']).status).not.toBe(0);
    });

    test('a hostile link inside does not lead out', () => {
      ok(['exec', 'c1', '--', 'ln', '-s', '/', '/root/up']);
      ok(['exec', 'c1', '--', 'ln', '-s', '../../../../../../../../etc/hostname', '/root/far']);
      expect(ok(['file', 'pull', 'c1/root/up/etc/passwd', '-'])).toBe(ok(['exec', 'c1', '--', 'cat', '/etc/passwd']));
    });

    test('limits and environment take effect, live', () => {
      ok(['config', 'set', 'c1', 'limits.processes=77', 'limits.memory=64MiB', 'environment.COLOUR=green', 'user.note=x']);
      expect(ok(['config', 'get', 'c1', 'limits.memory']).trim()).toBe('64MiB');
      expect(ok(['exec', 'c1', '--', 'sh', '-c', 'echo $COLOUR'])).toBe('green\n');
      expect(query<{ memory: { total: number } }>('/1.0/instances/c1/state').memory.total).toBe(64 * 1024 * 1024);
      ok(['config', 'unset', 'c1', 'limits.memory']);
    });

    test('a disk is added to a running container and removed again', () => {
      writeFileSync(join(work, 'shared.txt'), 'shared\n');
      ok(['config', 'device', 'add', 'c1', 'data', 'disk', `source=${work}`, 'path=/mnt/data', 'readonly=true']);
      expect(ok(['exec', 'c1', '--', 'cat', '/mnt/data/shared.txt'])).toBe('shared\n');
      expect(fails(['exec', 'c1', '--', 'touch', '/mnt/data/new']).status).not.toBe(0);
      ok(['config', 'device', 'remove', 'c1', 'data']);
      expect(fails(['exec', 'c1', '--', 'cat', '/mnt/data/shared.txt']).status).not.toBe(0);
    });

    test('pause, resume, restart, rename, stop', () => {
      ok(['pause', 'c1']);
      expect(ok(['list', 'c1', '--format', 'csv', '--columns', 's'])).toBe('FROZEN\n');
      ok(['resume', 'c1']);
      ok(['restart', 'c1', '--force']);
      expect(fails(['rename', 'c1', 'c2']).stderr).toContain('running');
      ok(['stop', 'c1', '--force']);
      ok(['rename', 'c1', 'c2']);
      expect(ok(['list', '--format', 'csv', '--columns', 'ns'])).toBe('c2,STOPPED\n');
      expect(fails(['start', 'c1']).stderr).toMatch(/not found/i);
      ok(['start', 'c2']);
    });

    test('an instance that powers off by itself is noticed', async () => {
      ok(['exec', 'c2', '--', 'poweroff']);
      await until(() => ok(['list', '--format', 'csv', '--columns', 's']) === 'STOPPED\n', 20_000, 'the end to be noticed');
      // The stock daemon says STOPPED a moment before it is done with it.
      await until(() => daemon.incus(['start', 'c2'], { client: pair.client }).status === 0, 20_000, 'it to start again');
    });

    test('the console log has what init said; a terminal can be attached', async () => {
      const output = await inTerminal(['console', 'c2'], daemon, pair.client, { rows: 24, columns: 80 }, [
        // Init may not listen yet, and throws away what came before it did.
        { after: 'detach', keys: ['\r'], isRepeated: true },
        { after: 'login', keys: ['\x01', 'q'] },
      ]);
      expect(output).toContain('login');
    });

    test('profiles are made, assigned, and cannot go while they are used', () => {
      ok(['profile', 'create', 'small']);
      ok(['profile', 'set', 'small', 'limits.processes', '55']);
      ok(['profile', 'add', 'c2', 'small']);
      expect(ok(['config', 'show', '--expanded', 'c2'])).toContain('limits.processes: "77"');
      expect(fails(['profile', 'delete', 'small']).stderr).toContain('in use');
      ok(['profile', 'remove', 'c2', 'small']);
      ok(['profile', 'delete', 'small']);
    });

    test('networks change live and tell their leases', async () => {
      const address = (): string | undefined => /^[0-9.]+(?= \(eth0\))/.exec(ok(['list', 'c2', '--format', 'csv', '--columns', '4']))?.[0];
      await until(() => address() !== undefined, 20_000, 'an address by DHCP');
      ok(['network', 'set', pair.bridge, 'ipv4.dhcp.ranges', `${pair.subnet}.100-${pair.subnet}.200`]);
      expect(ok(['network', 'get', pair.bridge, 'ipv4.dhcp.ranges']).trim()).toBe(`${pair.subnet}.100-${pair.subnet}.200`);
      const mac = ok(['config', 'get', 'c2', 'volatile.eth0.hwaddr']).trim();
      const leases = ok(['network', 'list-leases', pair.bridge, '--format', 'csv']).split('\n');
      expect(leases).toContainEqual(expect.stringMatching(`^c2,${mac},${address()},DYNAMIC`));
      expect(fails(['network', 'delete', pair.bridge]).stderr).toContain('in use');
      expect(ok(['network', 'info', pair.bridge])).toContain(`${pair.subnet}.1`);
    });

    test('monitor sees what happens', async () => {
      const seen = await monitored(daemon, pair.client, () => void ok(['config', 'set', 'c2', 'user.seen', 'yes']));
      expect(seen).toContain('instance-updated');
    });

    test('query speaks the raw API; server configuration is checked', () => {
      expect(query<string[]>('/1.0/instances')).toEqual(['/1.0/instances/c2']);
      expect(fails(['config', 'set', 'core.no_such_key', '1']).stderr).toContain('unknown key');
      expect(fails(['config', 'set', 'core.trust_password', 'x']).status).toBe(1);
    });

    test('delete refuses what runs, and forced leaves nothing', () => {
      expect(fails(['delete', 'c2']).stderr).toContain('running');
      ok(['delete', '--force', 'c2']);
      expect(ok(['list', '--format', 'csv'])).toBe('');
    });

    test('a full Debian reaches running, has an address and reaches another container by name', async () => {
      const image = await debianImage({ split: false });
      ok(['image', 'import', image.metadataPath, '--alias', 'debian']);
      ok(['launch', 'debian', 'd1']);
      ok(['launch', 'bb', 'd2']);
      await until(
        () =>
          /^(running|degraded)/.test(daemon.incus(['exec', 'd1', '--', 'systemctl', 'is-system-running'], { client: pair.client }).stdout),
        90_000,
        'systemd to be up',
      );
      expect(daemon.incus(['exec', 'd1', '--', 'systemctl', 'is-system-running'], { client: pair.client }).stdout.trim()).toBe('running');
      await until(
        () =>
          ok(['list', '--format', 'csv', '--columns', '4'])
            .split('\n')
            .filter((line) => line.includes(`${pair.subnet}.`)).length === 2,
        30_000,
        'two addresses',
      );
      await until(
        () => daemon.incus(['exec', 'd1', '--', 'ping', '-c', '1', '-W', '1', 'd2'], { client: pair.client }).status === 0,
        20_000,
        'd2 to be reachable by name',
      );
      ok(['stop', 'd1']);
      ok(['delete', '--force', 'd1', 'd2']);
    }, 240_000);
  });
}

/** Runs a client command under a real terminal of the given size. */
function inTerminal(
  args: readonly string[],
  daemon: TestDaemon,
  client: Flavour,
  size: { rows: number; columns: number },
  script: readonly { readonly after: string; readonly keys: readonly string[]; readonly isRepeated?: boolean }[] = [],
): Promise<string> {
  const quoted = args.map((argument) => `'${argument.replaceAll("'", "'\\''")}'`).join(' ');
  const program = client === 'ours' ? join(import.meta.dirname, '../../bin/incus') : stockClient();
  const child = spawn('script', ['-qec', `stty rows ${size.rows} columns ${size.columns}; ${program} ${quoted}`, '/dev/null'], {
    env: { ...process.env, INCUS_DIR: daemon.dir, INCUS_CONF: join(daemon.dir, `client-${client}`), TERM: 'xterm' },
    stdio: ['pipe', 'pipe', 'pipe'],
  });
  return new Promise((resolve, reject) => {
    let output = '';
    const steps = [...script];
    let repetition: NodeJS.Timeout | undefined;
    const deadline = setTimeout(() => {
      clearInterval(repetition);
      child.kill('SIGKILL');
      reject(new Error(`the terminal session did not end: ${output}`));
    }, 30_000);
    child.stdout.on('data', (chunk: Buffer) => {
      output += chunk.toString();
      const step = steps[0];
      if (step === undefined || !output.includes(step.after)) return;
      steps.shift();
      clearInterval(repetition);
      if (step.isRepeated === true) repetition = setInterval(() => child.stdin.write(step.keys.join('')), 500);
      // The client looks for its escape key by key: each must be a read of its own.
      for (const [index, key] of step.keys.entries()) setTimeout(() => child.stdin.write(key), 200 * (index + 1));
    });
    child.once('close', () => {
      clearInterval(repetition);
      clearTimeout(deadline);
      resolve(output);
    });
  });
}

/** What `incus monitor` prints while `act` runs, until an event about it has arrived. */
async function monitored(daemon: TestDaemon, client: Flavour, act: () => void): Promise<string> {
  const program = client === 'ours' ? join(import.meta.dirname, '../../bin/incus') : (stockClient() ?? '');
  const child = spawn(program, ['monitor', '--type', 'lifecycle'], {
    env: { ...process.env, INCUS_DIR: daemon.dir, INCUS_CONF: join(daemon.dir, `client-${client}`) },
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  let output = '';
  child.stdout.on('data', (chunk: Buffer) => (output += chunk.toString()));
  try {
    // Nothing tells that the subscription stands: act until an event shows it.
    await until(
      () => {
        act();
        return output.includes('instance-updated');
      },
      20_000,
      'an event',
    );
  } finally {
    const gone = new Promise((resolve) => child.once('exit', resolve));
    child.kill('SIGTERM');
    await gone;
  }
  return output;
}
