/** `npm run bench:imports`: `incus import` beside unpacking and converting by hand, and the memory that it takes for two sizes of disk. */
import { execFile, execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { closeSync, mkdtempSync, openSync, readdirSync, readFileSync, rmSync, truncateSync, writeSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { TestDaemon } from '../fixtures/daemon.js';
import { converted, packOva } from '../fixtures/images/foreign-disks.js';
import { writeVma } from '../fixtures/images/foreign-guests.js';
import { machineFiles } from '../fixtures/machine.js';
import { ROOT } from '../harness/root.js';
import { conditions, writeResult } from './results.js';

const MIB = 1024 ** 2;
const [SMALL_MIB, LARGE_MIB, ROUNDS] = [256, 1024, 3];
const folder = mkdtempSync(join(tmpdir(), 'incus-ts-bench-imports-'));
const sh = (script: string): void => void execFileSync('sh', ['-euc', script], { cwd: folder });

/** Twice as large as its data, which compresses to a half. */
function rawDisk(dataMib: number): string {
  const path = join(folder, 'disk.raw');
  const file = openSync(path, 'w');
  for (let mib = 0; mib < dataMib; mib++) writeSync(file, randomBytes(MIB / 2).toString('hex'), 2 * mib * MIB);
  closeSync(file);
  truncateSync(path, 2 * dataMib * MIB);
  return path;
}

interface Source {
  readonly title: string;
  /** @returns The file to import */
  make(raw: string): string;
  /** Writes into the directory `hand`. */
  readonly byHand: (file: string) => string;
}

const SOURCES: readonly Source[] = [
  {
    title: 'VMA with zstd',
    make(raw) {
      sh(`zstd -qf -1 --rm ${writeVma(join(folder, 'vm.vma'), 'scsi0: local:a\n', { 'drive-scsi0': raw })}; zstd -qf -1 disk.raw`);
      return join(folder, 'vm.vma.zst');
    },
    byHand: () => 'zstd -qd disk.raw.zst -o hand/disk; qemu-img convert -f raw -O raw hand/disk hand/root.img',
  },
  {
    title: 'OVA',
    make(raw) {
      converted(raw, 'stream.vmdk');
      return packOva(folder, { disks: ['stream.vmdk'] });
    },
    byHand: (file) => `cd hand; tar -xf ${file}; sha256sum -c --quiet vm.mf; qemu-img convert -f vmdk -O raw stream.vmdk root.img`,
  },
];

function residentMib(pid: string): number {
  try {
    const isCounted = pid === String(daemon.pid) || /incusd-parsers|\0import\0/.test(readFileSync(`/proc/${pid}/cmdline`, 'latin1'));
    return isCounted ? Number(/^VmRSS:\s*(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'latin1'))?.[1] ?? 0) / 1024 : 0;
  } catch {
    // The process has ended.
    return 0;
  }
}

async function timed(work: () => unknown): Promise<number> {
  sh('sync -f .');
  const beganMs = performance.now();
  await work();
  return (performance.now() - beganMs) / 1000;
}

async function importOnce(file: string): Promise<{ readonly seconds: number; readonly peakMib: number }> {
  let peakMib = 0;
  const pids = (): string[] => readdirSync('/proc').filter((name) => /^\d+$/.test(name));
  const timer = setInterval(
    () =>
      (peakMib = Math.max(
        peakMib,
        pids().reduce((sum, pid) => sum + residentMib(pid), 0),
      )),
    200,
  );
  const env = { ...process.env, INCUS_DIR: daemon.dir, INCUS_CONF: folder };
  const seconds = await timed(() => promisify(execFile)(join(ROOT, 'bin/incus'), ['import', file, 'vm'], { env })).finally(() =>
    clearInterval(timer),
  );
  daemon.ok(['delete', 'vm']);
  return { seconds, peakMib };
}

process.env['INCUS_AGENT_PATH'] = machineFiles().agents;
const daemon = await TestDaemon.start({ name: 'bench-imports' });
try {
  daemon.ok(['storage', 'create', 'pool', 'dir']);
  daemon.ok(['profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=pool']);
  const rows: string[] = [];
  for (const source of SOURCES) {
    const small = await importOnce(source.make(rawDisk(SMALL_MIB)));
    const file = source.make(rawDisk(LARGE_MIB));
    let [ours, hand, peakMib] = [Infinity, Infinity, 0];
    for (let round = 0; round < ROUNDS; round++) {
      const large = await importOnce(file);
      [ours, peakMib] = [Math.min(ours, large.seconds), Math.max(peakMib, large.peakMib)];
      hand = Math.min(hand, await timed(() => sh(`mkdir hand; ${source.byHand(file)}`)));
      sh('rm -r hand');
    }
    const cells = [
      `${ours.toFixed(1)} s`,
      `${hand.toFixed(1)} s`,
      (ours / hand).toFixed(2),
      `${small.peakMib.toFixed(0)} MiB`,
      `${peakMib.toFixed(0)} MiB`,
    ];
    rows.push(`| ${[source.title, ...cells].join(' | ')} |`);
  }
  const text = `## Imports of VMs

\`npm run bench:imports\`, the best of ${ROUNDS} rounds. ${conditions()} The disk has ${LARGE_MIB} MiB of data that compresses to a half, and as much in holes. The pool is \`dir\`.
By hand is \`zstd -d\` of the raw disk, which stands for \`vma extract\`, or \`tar\` and \`sha256sum\`; then \`qemu-img convert\`. The target is a ratio of 1.3.
The memory is the peak of client, daemon and parser together.

| Source | \`incus import\` | By hand | Ratio | Memory, ${SMALL_MIB} MiB of data | Memory, ${LARGE_MIB} MiB |
|---|---|---|---|---|---|
${rows.join('\n')}`;
  console.log(text);
  writeResult('imports', text);
} finally {
  await daemon.dispose();
  rmSync(folder, { recursive: true, force: true });
}
