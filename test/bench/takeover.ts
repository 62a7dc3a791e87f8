/**
 * How long containers are down while `lxd-to-incus` takes an LXD or a stock Incus over: from the last thing that each one does when
 * it stops to the first when it starts again, by the times of two of its own files. Needs root, and the programs that `npm test`
 * unpacks. Each container has a file of 1 GiB, which takes no room on the disk. Prints only.
 */
import { execFileSync, spawn } from 'node:child_process';
import { chmodSync, mkdirSync, mkdtempSync, readFileSync, rmSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import { cpus } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { parseArgs } from 'node:util';
import { SOURCE_KINDS, SourceServer } from '../fixtures/source-server.js';
import { ROOT } from '../harness/root.js';
import { conditions } from './results.js';

const { values: flags } = parseArgs({
  options: { containers: { type: 'string', default: '100' }, from: { type: 'string', default: 'LXD' }, back: { type: 'boolean' } },
});
const count = Number(flags.containers);
const kind = SOURCE_KINDS.find(({ name }) => name === flags.from);
if (kind === undefined) throw new Error(`There is no ${flags.from}. Run "npm test" once, which unpacks it`);

const server = new SourceServer(kind, mkdtempSync('/tmp/incus-bench-takeover-'));
const names = Array.from({ length: count }, (_, index) => `c${index + 1}`);
const rootfsOf = (dir: string, name: string): string => join(dir, 'storage-pools/default/containers', name, 'rootfs');

/** Busy time of all processors of this machine, in seconds: on a quiet one that of the takeover. */
const busySeconds = (): number => cpus().reduce((sum, { times }) => sum + times.user + times.nice + times.sys + times.irq, 0) / 1000;

function fill(): void {
  chmodSync(server.base, 0o755);
  mkdirSync(server.dir);
  server.start();
  server.ok('network', 'create', 'bench0', 'ipv4.address=10.107.8.1/24', 'ipv6.address=none', 'ipv4.nat=true');
  server.ok('storage', 'create', 'default', 'dir');
  server.ok('profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=default');
  server.ok('profile', 'device', 'add', 'default', 'eth0', 'nic', 'network=bench0', 'name=eth0');
  execFileSync(process.execPath, [join(ROOT, 'tools/busybox-image.mjs'), join(server.base, 'image')]);
  server.ok('image', 'import', join(server.base, 'image/image.tar.xz'), '--alias', 'tiny');
  for (const name of names) {
    server.ok('init', 'tiny', name);
    const rootfs = rootfsOf(server.dir, name);
    const inittab = readFileSync(join(rootfs, 'etc/inittab'), 'utf8');
    writeFileSync(join(rootfs, 'etc/inittab'), `::sysinit:/bin/touch /up\n${inittab}::shutdown:/bin/touch /down\n`);
    writeFileSync(join(rootfs, 'data'), '');
    truncateSync(join(rootfs, 'data'), 1024 ** 3);
    server.ok('start', name);
  }
}

/** @returns What it said, with the seconds since its start and the processor time until then. */
async function timed(args: readonly string[]): Promise<string[]> {
  const [started, busy] = [performance.now(), busySeconds()];
  const child = spawn(join(ROOT, 'bin/lxd-to-incus'), args, { env: server.env, stdio: ['ignore', 'pipe', 'inherit'] });
  const told: string[] = [];
  const tell = (line: string): void =>
    void told.push(
      `${((performance.now() - started) / 1000).toFixed(1).padStart(6)} s ${(busySeconds() - busy).toFixed(1).padStart(6)} s  ${line}`,
    );
  for await (const line of createInterface({ input: child.stdout })) tell(line);
  const status = child.exitCode ?? (await new Promise((resolve) => child.once('exit', resolve)));
  tell(`ended with status ${String(status)}`);
  return told;
}

const seconds = (ms: number): string => `${(ms / 1000).toFixed(1)} s`;

/** @param dir Where the containers are now. */
function report(title: string, told: readonly string[], dir: string): void {
  const timeOf = (name: string, file: string): number => statSync(join(rootfsOf(dir, name), file)).mtimeMs;
  const [ups, downs] = ['up', 'down'].map((file) => names.map((name) => timeOf(name, file))) as [number[], number[]];
  const away = ups.map((up, index) => up - (downs[index] ?? 0)).toSorted((a, b) => a - b);
  const lasted = (times: readonly number[]): string => seconds(Math.max(...times) - Math.min(...times));
  console.log(`${title}: ${count} containers of ${flags.from}. ${conditions()}
  each was down for ${seconds(away[Math.floor(count / 2)] ?? 0)} (median), at most ${seconds(away.at(-1) ?? 0)}
  they stopped within ${lasted(downs)}, and started within ${lasted(ups)}; between were ${seconds(Math.min(...ups) - Math.max(...downs))}
  time and processor time at each line of lxd-to-incus:`);
  for (const line of told) console.log(`  ${line}`);
}

try {
  fill();
  report('There', await timed(['--yes']), server.incusDir);
  if (flags.back === true) report('Back', await timed(['--back']), server.dir);
} finally {
  server.stop();
  rmSync(server.base, { recursive: true, force: true });
}
