import { randomBytes } from 'node:crypto';
import { basename, dirname, join } from 'node:path';
import { quote } from '@incus/api/values/go-text.js';
import { Fault, messageOf } from '@incus/base/fault.js';
import { ifPresent } from '../../../host/files/if-present.js';
import { type ProcessIdentity, signalProcess } from '../../../host/kernel/detached.js';
import { copyFile, lstat, readFile, writeFile } from '../../../host/lanes/files.js';
import { killGroup, watchProgress } from '../../../host/programs/process-group.js';
import { allEnded } from '../../../host/programs/all-ended.js';
import { runOk, TRANSFER } from '../../../host/programs/process.js';
import { cannotSave, noRoomToSave } from '../../capabilities/process-saving.js';
import type { ContainerSpec } from '../../spec/instance-spec.js';
import { applicationFilesOf } from '../application-files.js';
import { cgroupsAtStart } from '../confinement-record.js';
import { filesOf, type LxcPaths } from '../lxc-start.js';
import { mountTarget } from '../mount-target.js';
import type { RunningContainer } from '../running-container.js';
import { cgroupOptions, commonOptions, type HeldCriu, withCriu } from './criu-run.js';
import { keepTimersRunning } from './expired-timers.js';
import { CONSOLE, mountPointsIn, sourcesIn } from './given-mounts.js';
import { forgetNamespace } from './guest-profiles.js';
import { forgetOuterMasters } from './mount-masters.js';
import { saveNetworkSettings } from './network-settings.js';
import { type Manifest, STATE_VERSION, type StateDirectory } from './state-directory.js';
import { silentObstacle } from './state-obstacles.js';
import { termsOf } from './state-terms.js';
import { saveConnections } from './tracked-connections.js';

/** The guest has mapped or opened them, and a start would write them anew. */
export const KEPT_FILES = ['init', 'hosts', 'hostname', 'resolvConf'] as const;

/** Deleted files that are still open are part of the state, and the volume's quota bounds them. */
const DUMP_OPTIONS = ['--skip-in-flight', '--ghost-limit', '1G', '--timeout', '30'];

const STALL_MS = 300_000;
const ROOM_BYTES = 1024 ** 2;
/** The size of a sparse file is not bounded by its tmpfs. */
const KEPT_BYTES_MAX = 16 * 1024 ** 2;

export interface Dump {
  readonly criu: string;
  readonly spec: ContainerSpec;
  readonly container: RunningContainer;
  readonly state: StateDirectory;
  readonly leavesRunning: boolean;
  /** Runs when the state is complete, and the guest is still held. If it fails, the guest runs on. */
  readonly whileHeld: () => Promise<void>;
}

/** @throws Fault. The guest then runs on, and there is no state. */
export async function dumpContainer(paths: LxcPaths, dump: Dump): Promise<void> {
  const { criu, spec, container, state } = dump;
  const files = filesOf(paths, spec.key);
  const { init } = container.record;
  const cgroups = cgroupsAtStart(files.dir, init);
  if (cgroups === undefined) throw cannotSave('an earlier release has started it. Restart it');
  const manifest = await manifestOf(paths, dump);
  const log = join(dirname(files.logFile), 'criu-dump.log');
  const command = [
    ...([criu, 'dump', '--tree', String(init.pid), '--images-dir', state.images, '--work-dir', files.dir] as const),
    ...commonOptions(paths.sidecarPath, log),
    ...DUMP_OPTIONS,
    ...cgroupOptions(cgroups),
    ...manifest.mounts.flatMap((point, index) => ['--external', `mnt[${point}]:${index}`]),
    ...(manifest.terminal === undefined ? [] : ['--external', manifest.terminal]),
    ...(dump.leavesRunning ? ['--leave-running'] : []),
  ] as const;
  try {
    await state.create();
    const job = { command, dir: files.dir, log, steps: ['post-dump'], state: state.path, failure: 'CRIU failed to save the container' };
    await withCriu(job, async (run) => {
      await untilDumped(run, init);
      await complete(paths, dump, manifest);
      await dump.whileHeld();
      run.release();
      await run.untilEnded();
    });
  } catch (error) {
    const plain = await explained(error, state);
    await state.remove();
    throw plain;
  }
}

/** Call it before the state is removed. */
async function explained(error: unknown, state: StateDirectory): Promise<unknown> {
  const message = messageOf(error);
  if (message.includes('ctty inheritance'))
    return cannotSave('a program holds /dev/tty open, as an interactive shell of BusyBox does. End it, or restart with oci.tty=false');
  // CRIU names neither the disk nor, when its tar fails, the cause.
  const isFull = await writeFile(state.file('room'), randomBytes(ROOM_BYTES), { flush: true }).then(
    () => false,
    ({ code }: NodeJS.ErrnoException) => code === 'ENOSPC' || code === 'EDQUOT',
  );
  return isFull ? noRoomToSave() : error;
}

/** A guest that CRIU has left half way is damaged, so it ends with a CRIU that hangs. */
async function untilDumped(run: HeldCriu, init: ProcessIdentity): Promise<void> {
  let hangs = false;
  const unwatch = watchProgress(run.pid, STALL_MS, () => {
    hangs = true;
    signalProcess(init, 'SIGKILL');
    killGroup(run.pid);
  });
  try {
    await run.nextStep();
  } catch (error) {
    throw hangs ? new Fault('internal', 'CRIU hung while it saved the container. Both were killed', {}, { cause: error }) : error;
  } finally {
    unwatch();
  }
}

async function manifestOf(paths: LxcPaths, { spec, container }: Dump): Promise<Manifest> {
  const files = filesOf(paths, spec.key);
  const { pid } = container.record.init;
  const disks = await Promise.all(spec.mounts.map(async (mount) => ({ ...mount, target: await mountTarget(`/proc/${pid}/root`, mount) })));
  const started = sourcesIn(await readFile(files.config, 'utf8'));
  const given = new Set([...started.keys(), ...disks.map(({ target }) => target), CONSOLE]);
  const mounts = mountPointsIn(await readFile(`/proc/${pid}/mountinfo`, 'utf8')).filter((point) => given.has(point));
  const covered = mounts.find((point, index) => mounts.indexOf(point) !== index);
  if (covered !== undefined) throw cannotSave(`it has mounted something over ${quote(covered)}`);
  const inMemory = disks.filter(({ made, readonly }) => made?.kind === 'tmpfs' && !readonly).map(({ target }) => target);
  const hasSizedShm = started.has('/dev/shm') && !disks.some(({ target }) => target === '/dev/shm');
  const console = mounts.includes(CONSOLE) ? await lstat(`/proc/${pid}/root${CONSOLE}`) : undefined;
  const output = await ifPresent(lstat(applicationFilesOf(paths, spec.key).output));
  return {
    version: STATE_VERSION,
    terms: termsOf(spec, files),
    mounts,
    archived: mounts.filter((point) => inMemory.includes(point) || (hasSizedShm && point === '/dev/shm')),
    terminal: console && `tty[${console.rdev.toString(16)}:${console.dev.toString(16)}]`,
    output: output && { mode: output.mode & 0o777, uid: output.uid, gid: output.gid },
  };
}

/** Adds what CRIU does not save. */
async function complete(paths: LxcPaths, { spec, container, state }: Dump, manifest: Manifest): Promise<void> {
  const obstacle = await silentObstacle(container);
  if (obstacle !== undefined) throw cannotSave(obstacle);
  const { pid, startTicks } = container.record.init;
  for (const [index, point] of manifest.archived.entries())
    await runOk([paths.sidecarPath, 'tmpfs-archive', String(pid), startTicks, 'save', point, state.archive(index)], TRANSFER);
  const application = applicationFilesOf(paths, spec.key);
  const keep = async (name: (typeof KEPT_FILES)[number]): Promise<void> => {
    const size = (await ifPresent(lstat(application[name])))?.size;
    if (size === undefined) return;
    if (size > KEPT_BYTES_MAX) throw cannotSave(`its file ${quote(basename(application[name]))} is too large`);
    await copyFile(application[name], state.file(name));
  };
  await allEnded([
    ...KEPT_FILES.map(keep),
    ...[forgetOuterMasters, forgetNamespace, keepTimersRunning].map((correct) => correct(state.images)),
    saveConnections(paths.sidecarPath, spec, state),
    saveNetworkSettings(paths.sidecarPath, container.record.init, state),
  ]);
  await state.seal(manifest);
}
