/** Runs trials against a new daemon on this host. The caller must have network and mount namespaces of its own. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Flavour, programOf, TestDaemon } from '../fixtures/daemon.js';
import { machineFiles, machinesAreUsable } from '../fixtures/machine.js';
import { OciRegistry } from '../fixtures/oci-registry.js';
import { stockDaemon70 } from '../fixtures/stock-daemon-70.js';
import { DAEMON_KEY, type Daemon } from './bed.js';
import { play } from './play.js';
import { buildPrograms } from './programs.js';
import type { Results, Trial } from './row.js';

export interface LocalOptions {
  readonly flavour: Flavour;
  /** Our daemon and client from a different checkout. */
  readonly installation?: string | undefined;
  readonly withVm?: boolean;
  readonly resumes?: boolean;
  readonly report?: (line: string) => void;
}

function stockProgram(): string {
  const program = stockDaemon70();
  if (program === undefined) throw new Error('Set INCUS_STOCK_DAEMON_70 to the daemon of Incus 7.0');
  return program;
}

async function startDaemon(options: LocalOptions, environment: Record<string, string>, within: readonly string[]): Promise<TestDaemon> {
  const { flavour, installation } = options;
  const own = flavour === 'stock' ? { program: stockProgram(), environment: { ...environment, LD_LIBRARY_PATH: '' } } : { environment };
  const daemon = await TestDaemon.start({ flavour, installation, name: 'confinement', within, ...own });
  daemon.ok(['config', 'set', 'images.auto_update_interval=0']);
  return daemon;
}

/** The rows have deleted their objects. */
async function stopDaemon(daemon: TestDaemon): Promise<void> {
  daemon.ok(['admin', 'shutdown']);
  await daemon.discard();
}

export async function playLocally(trials: readonly Trial[], options: LocalOptions): Promise<Results> {
  const programs = mkdtempSync(join(tmpdir(), 'incus-ts-confinement-'));
  const attempt = join(programs, 'attempt');
  const registry = await OciRegistry.start();
  let daemon: TestDaemon | undefined;
  try {
    buildPrograms(programs);
    registry.publish('web', '1');
    const vm = options.withVm && machinesAreUsable() ? machineFiles() : undefined;
    const environment = { ...registry.environment, ...(vm && { INCUS_AGENT_PATH: vm.agents }) };
    daemon = await startDaemon(options, environment, [attempt, 'with-key', DAEMON_KEY]);
    // The services of a Compose file take their root disk from the default profile.
    daemon.ok(['storage', 'create', 'default', 'dir']);
    daemon.ok(['profile', 'device', 'add', 'default', 'root', 'disk', 'path=/', 'pool=default']);
    const client = options.installation === undefined ? programOf('ours') : join(options.installation, 'bin/incus');
    const clientEnvironment = { ...registry.environment, INCUS_DIR: daemon.dir, INCUS_CONF: join(daemon.dir, 'client-ours') };
    const compose = { client, environment: clientEnvironment, image: `${new URL(registry.url).host}/web:1` };
    const underTest: Daemon = {
      socket: join(daemon.dir, 'unix.socket'),
      programs,
      compose: options.flavour === 'ours' ? compose : undefined,
      vmImage: vm?.image,
      logs: process.env['INCUS_CONFINEMENT_LOGS'],
      resumes: options.resumes,
      async startFiltered() {
        const second = await startDaemon(options, {}, [attempt, 'filtered']);
        return { socket: join(second.dir, 'unix.socket'), stop: () => stopDaemon(second) };
      },
    };
    return await play(underTest, trials, options.report);
  } finally {
    if (daemon !== undefined) await stopDaemon(daemon);
    await registry.stop();
    rmSync(programs, { recursive: true });
  }
}
