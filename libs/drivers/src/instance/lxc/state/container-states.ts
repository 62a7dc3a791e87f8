import { randomBytes } from 'node:crypto';
import { machine } from 'node:os';
import { join } from 'node:path';
import { Fault, invalid } from '@incus/base/fault.js';
import { isRunning } from '../../../host/kernel/detached.js';
import { mkdir, rm } from '../../../host/lanes/files.js';
import { cannotSave } from '../../capabilities/process-saving.js';
import type { InstanceHandle, InstanceRef } from '../../driver.js';
import type { IdRange } from '../../spec/id-range.js';
import type { ContainerSpec } from '../../spec/instance-spec.js';
import { INIT_PATH } from '../application-files.js';
import { filesOf, type LxcPaths } from '../lxc-start.js';
import type { RunningContainer } from '../running-container.js';
import type { RunningContainers } from '../running-containers.js';
import { type Dump, dumpContainer } from './container-dump.js';
import { ContainerRestore } from './container-restore.js';
import { type ChosenCriu, CriuChoice } from './criu-choice.js';
import { StateDirectory } from './state-directory.js';
import { guestObstacle, settingObstacle } from './state-obstacles.js';
import { pendingChanges } from './state-terms.js';

/** No instance can have this key. */
const TRIAL_KEY = '_criu-trial';
const TRIAL_MS = 120_000;

/** What the driver does for saved states. */
export interface Lifecycle {
  start(spec: ContainerSpec, signal: AbortSignal, restore?: ContainerRestore): Promise<InstanceHandle>;
  /** Ends the container without reporting that, and removes all that it has on the host. */
  discard(ref: InstanceRef): Promise<void>;
  isFrozen(ref: InstanceRef): Promise<boolean>;
}

function directoryOf({ state }: ContainerSpec, path: string): StateDirectory {
  if (state === undefined) throw new Fault('internal', 'The key for saved states is missing');
  return new StateDirectory(path, state.key);
}

/** Saves the memory of containers with CRIU, and resumes them from it (decision 151). */
export class ContainerStates {
  private readonly choice: CriuChoice;

  constructor(
    private readonly paths: LxcPaths,
    private readonly running: RunningContainers,
    private readonly lifecycle: Lifecycle,
  ) {
    this.choice = new CriuChoice(paths.sidecarPath);
  }

  criu(idmap: readonly IdRange[]): Promise<ChosenCriu> {
    return this.choice.choose((criu) => this.trial(criu, idmap));
  }

  async obstacle(spec: ContainerSpec): Promise<string | undefined> {
    const container = await this.running.require(spec);
    if (await this.lifecycle.isFrozen(spec)) return 'it is paused. Resume it first';
    const ofSettings = settingObstacle(spec) ?? pendingChanges(spec, filesOf(this.paths, spec.key));
    return ofSettings ?? (await this.criu(spec.idmap)).obstacle ?? guestObstacle(spec, container);
  }

  /** Commands that begin meanwhile wait for its end. */
  async save(spec: ContainerSpec, path: string, how: Pick<Dump, 'leavesRunning' | 'whileHeld'>): Promise<void> {
    const container = await this.running.require(spec);
    const { path: criu = '' } = await this.criu(spec.idmap);
    const saving = this.obstacle(spec).then((obstacle) => {
      if (obstacle !== undefined) throw cannotSave(obstacle);
      return this.dump(container, { ...how, criu, spec, state: directoryOf(spec, path) });
    });
    container.saving = Promise.allSettled([saving]);
    await saving;
  }

  async restore(spec: ContainerSpec, path: string, signal: AbortSignal): Promise<InstanceHandle> {
    const { path: criu, obstacle } = await this.criu(spec.idmap);
    const refusal = settingObstacle(spec) ?? obstacle;
    if (refusal !== undefined || criu === undefined) throw invalid(`The container cannot resume: ${refusal}. Or start it with --stateless`);
    return this.resume(criu, spec, directoryOf(spec, path), signal);
  }

  private async dump(container: RunningContainer, dump: Omit<Dump, 'container'>): Promise<void> {
    const whileHeld = async (): Promise<void> => {
      await dump.whileHeld();
      if (!dump.leavesRunning) container.isKilled = true;
    };
    await dumpContainer(this.paths, { ...dump, container, whileHeld }).catch((error: unknown) => {
      if (isRunning(container.record.init)) container.isKilled = false;
      throw error;
    });
    if (!dump.leavesRunning) await container.ended;
  }

  private async resume(criu: string, spec: ContainerSpec, directory: StateDirectory, signal: AbortSignal): Promise<InstanceHandle> {
    const saved = { criu, directory, manifest: await directory.open(), bytes: await directory.bytes() };
    return this.lifecycle.start(spec, signal, new ContainerRestore(this.paths, spec, saved));
  }

  private async trial(criu: string, idmap: readonly IdRange[]): Promise<void> {
    const volumePath = join(this.paths.lxcPath, TRIAL_KEY);
    const spec = trialSpec(volumePath, idmap);
    const state = new StateDirectory(join(volumePath, 'state'), randomBytes(32));
    const signal = AbortSignal.timeout(TRIAL_MS);
    const clear = async (): Promise<void> => {
      await this.lifecycle.discard(spec);
      await rm(volumePath, { recursive: true, force: true });
    };
    await clear();
    try {
      await mkdir(this.paths.lxcPath, { recursive: true, mode: 0o711 });
      for (const name of ['dev', 'proc', 'sys']) await mkdir(join(spec.rootfsPath, name), { recursive: true, mode: 0o755 });
      await this.lifecycle.start(spec, signal);
      const container = await this.running.require(spec);
      container.silent = true;
      await this.dump(container, { criu, spec, state, leavesRunning: false, whileHeld: () => Promise.resolve() });
      await this.lifecycle.discard(spec);
      await this.resume(criu, spec, state, signal);
    } finally {
      await clear();
    }
  }
}

const trialSpec = (volumePath: string, idmap: readonly IdRange[]): ContainerSpec => ({
  ...{ type: 'container', id: 0, uuid: '', project: '', name: 'trial', key: TRIAL_KEY, architecture: machine() },
  ...{ volumePath, rootfsPath: join(volumePath, 'rootfs'), rootReadonly: false, privileged: idmap.length === 0, idmap },
  ...{ config: {}, proxies: [], mounts: [], nics: [], limited: [], datasets: [] },
  // Without "forever" it ends by itself if the daemon dies.
  init: { environment: {}, application: { command: [INIT_PATH, 'idle'], cwd: '/', uid: 0, gid: 0, groups: [], stopSignal: '' } },
});
