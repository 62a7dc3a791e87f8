/** The troubles that helper processes meet on real hosts. Each test leaves all of them working. */
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import type { HelperKindName } from '@incus/drivers/host/helpers/helper-kinds.js';
import { isRunning, type ProcessIdentity, signalProcess } from '@incus/drivers/host/kernel/detached.js';
import { BRIDGE, HelperSite } from '../fixtures/helper-site.js';
import { until } from '../fixtures/until.js';
import { ROOT } from '../harness/root.js';

jest.setTimeout(240_000);
const PATIENCE_MS = 10_000;
let site: HelperSite;

const sh = (script: string): string => execFileSync('sh', ['-ec', script], { encoding: 'utf8' }).trim();
const inDaemon = (path: string): string => join(site.daemon.dir, path);
const library = (): string => join(site.programs, 'libextra.so.1');
const obstacle = (): string => join(site.programs, 'dnsmasq-fails');
const failing = (): string => site.findings('helper').reduce((text, { message }) => text + message, '');

/** A parent comes before its children. */
const oldestOf = (kind: HelperKindName): ProcessIdentity =>
  site.processesOf(kind).sort((one, other) => Number(one.startTicks) - Number(other.startTicks) || one.pid - other.pid)[0]!;

async function kill(process: ProcessIdentity): Promise<void> {
  signalProcess(process, 'SIGKILL');
  await until(() => !isRunning(process), PATIENCE_MS, 'the end of the helper');
}

/** As a package does it. */
function installLibrary(): void {
  copyFileSync(sh("ldconfig -p | sed -n 's/.*libz.so.1 .*=> //p' | head -n 1"), `${library()}.new`);
  renameSync(`${library()}.new`, library());
}

beforeAll(async () => {
  site = await HelperSite.start(ROOT);
  installLibrary();
  const script = `#!/bin/bash\n[ ! -e ${obstacle()} ] || exit 1\nLD_PRELOAD=${library()} exec -a dnsmasq ${sh('command -v dnsmasq')} "$@"\n`;
  writeFileSync(join(site.programs, 'dnsmasq'), script, { mode: 0o755 });
  site.populate();
  for (const kind of ['dnsmasq', 'relay', 'ingress', 'egress'] as const) await site.untilServes(kind);
});
afterAll(() => site.dispose());

test.each(['relay', 'ingress', 'egress'] as const)('the children of a killed %s do not keep its successor from its ports', async (kind) => {
  const before = site.processesOf(kind);
  expect(before.length).toBeGreaterThan(1);
  await kill(oldestOf(kind));
  await until(() => !before.some(isRunning), PATIENCE_MS, 'the end of the children');
  await site.untilServes(kind);
});

test('dnsmasq returns while its child still serves a TCP client', async () => {
  const client = connect(53, BRIDGE).on('error', () => undefined);
  try {
    await until(() => site.processesOf('dnsmasq').length > 1, PATIENCE_MS, 'the child');
    await kill(oldestOf('dnsmasq'));
    await site.untilServes('dnsmasq');
  } finally {
    client.destroy();
  }
});

test.each([
  ['a nested server', ['--net', '--pid']],
  ['a server in a different network namespace', ['--net']],
])('the dnsmasq of %s, which has the same arguments, is left alone', async (_server, namespaces) => {
  const own = oldestOf('dnsmasq');
  const configuration = `--conf-file=${inDaemon('networks/help0/dnsmasq.raw')}`;
  const inside = `ip link set lo up; exec dnsmasq --no-daemon ${configuration}`;
  // With that option it stays root, and so it ends with `unshare`.
  const nested = spawn('unshare', [...namespaces, '--kill-child', 'sh', '-c', inside], { stdio: 'ignore' });
  try {
    await until(() => site.processesOf('dnsmasq').length > 1, PATIENCE_MS, 'the nested dnsmasq');
    const other = site.processesOf('dnsmasq').find(({ pid }) => pid !== own.pid);
    rmSync(inDaemon('networks/help0/dnsmasq.pid'));
    await kill(own);
    await site.untilServes('dnsmasq');
    expect(isRunning(other!)).toBe(true);
  } finally {
    nested.kill('SIGKILL');
  }
  await until(() => site.processesOf('dnsmasq').length === 1, PATIENCE_MS, 'the end of the nested dnsmasq');
});

test('a library upgrade replaces dnsmasq', async () => {
  const before = oldestOf('dnsmasq');
  installLibrary();
  // The daemon looks once a minute.
  await until(() => !isRunning(before), 70_000, 'the replacement', 500);
  await site.untilServes('dnsmasq');
});

test('a dnsmasq that fails to restart for the first instance of a project is retried', async () => {
  site.incus('project create shop -c features.images=false -c features.profiles=false');
  site.incus('init --empty till --project shop');
  writeFileSync(obstacle(), '');
  try {
    site.daemon.incus('network attach help0 till --project shop'.split(' '), { client: 'ours' });
    await until(() => failing().includes('"help0"'), 2 * PATIENCE_MS, 'the finding');
    expect(site.processesOf('dnsmasq')).toEqual([]);
  } finally {
    rmSync(obstacle());
  }
  await until(() => site.processesOf('dnsmasq').length > 0, 40_000, 'the retry');
  await site.untilServes('dnsmasq');
});

test.each([
  ['are empty', false],
  ['name a different process', true],
])('helpers return if their records %s', async (_state, isReused) => {
  const stranger = spawn('cat');
  const kinds = ['dnsmasq', 'relay', 'dhcp', 'resolver', 'ingress'] as const;
  const records = ['app/proxy.port', 'app/dhcp', 'egress.member/resolver/process', 'ingress.proxy/process'];
  try {
    await once(stranger, 'spawn');
    const processes = kinds.flatMap((kind) => site.processesOf(kind));
    await site.daemon.crash();
    for (const process of processes) await kill(process);
    for (const record of records) writeFileSync(inDaemon(`run/${record}`), isReused ? `${stranger.pid} 1\n` : '');
    writeFileSync(inDaemon('networks/help0/dnsmasq.pid'), isReused ? `pid: ${stranger.pid}\n` : '');
    await site.daemon.launch();
    for (const kind of kinds) await site.untilServes(kind);
    expect([stranger.exitCode, stranger.signalCode]).toEqual([null, null]);
  } finally {
    stranger.kill();
  }
});

test('a relay that cannot write its record is reported, and returns when the disk has room', async () => {
  const [run, small] = [inDaemon('run/app'), inDaemon('small')];
  const record = join(run, 'proxy.port');
  sh(`mkdir ${small}; mount -t tmpfs -o size=4k small ${small}; touch ${small}/record; head -c 4096 /dev/zero >${small}/filler`);
  try {
    const relay = oldestOf('relay');
    sh(`mount --bind ${small}/record ${record}`);
    await kill(relay);
    await until(() => failing().includes('No space left'), 2 * PATIENCE_MS, 'the finding');
    rmSync(join(small, 'filler'));
    await until(() => readFileSync(record, 'utf8') !== '', 40_000, 'the retry');
    await site.untilServes('relay');
    const text = readFileSync(record, 'utf8');
    sh(`umount ${record}`);
    writeFileSync(record, text);
  } finally {
    spawnSync('umount', [record, small]);
  }
});

test('refused connections do not fill the log of a relay', async () => {
  site.incus('config device add app closed proxy listen=tcp:127.0.0.1:18082 connect=tcp:127.0.0.1:81');
  const refuse = async (): Promise<number> => {
    for (let count = 0; count < 2_000; count++)
      await new Promise((closed) => connect(18_082, '127.0.0.1').on('error', closed).on('close', closed).resume());
    return statSync(inDaemon('logs/app/proxy.closed.log')).size;
  };
  expect(await refuse()).toBe(await refuse());
});

test('a container that ends while the daemon is down leaves no helper, and can start again', async () => {
  const processes = (['relay', 'dhcp', 'stamps', 'intercept', 'output'] as const).flatMap((kind) => site.processesOf(kind));
  const [pid = '', startTicks = ''] = readFileSync(inDaemon('run/app/init'), 'utf8').split(' ');
  site.incus('config set app boot.autostart=false');
  await site.daemon.crash();
  await kill({ pid: Number(pid), startTicks });
  await until(() => !processes.some(isRunning), PATIENCE_MS, 'the end of the helpers');
  await site.daemon.launch();
  site.incus('start app');
  await site.untilServes('relay');
});
