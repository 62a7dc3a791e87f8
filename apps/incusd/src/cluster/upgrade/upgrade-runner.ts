import { join } from 'node:path';
import { Injectable } from '@nestjs/common';
import { conflict, invalid } from '@incus/base/fault.js';
import type { UpgradeCommand } from '@incus/api/cluster/upgrade.js';
import { readHelperRecord, writeHelperRecord } from '@incus/drivers/host/helpers/helper-record.js';
import { inspectProcess, startDetached } from '@incus/drivers/host/kernel/detached.js';
import { existsSync, readFileSync, rmSync, writeFileSync } from '@incus/drivers/host/lanes/blocking.js';
import { open } from '@incus/drivers/host/lanes/files.js';
import { Settings } from '../../core/config/settings.js';
import { Log } from '../../core/log.js';

const PACKAGE_HOME = '/usr/lib/incus-ts/';
const PACKAGE_COMMAND = 'apt-get update && apt-get install --yes --only-upgrade -o Dpkg::Options::=--force-confold incus-ts';
const PATH = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';
/** The command restarts the daemon, so its exit status goes into a file for the next one. */
const WRAPPER = '/bin/sh -c "$1"; echo "$?" >"$2"';
const OUTPUT_BYTES = 4096;

/** Runs the command that upgrades this member. No request can choose or change it. */
@Injectable()
export class UpgradeRunner {
  private readonly files: { readonly process: string; readonly status: string; readonly output: string };
  private isStarting = false;

  constructor(
    @Settings private readonly settings: Settings,
    @Log private readonly log: Log,
  ) {
    const { run, logs } = settings.paths;
    this.files = { process: join(run, 'upgrade.pid'), status: join(run, 'upgrade.status'), output: join(logs, 'upgrade.log') };
  }

  async state(): Promise<UpgradeCommand> {
    const status = this.status();
    return { command: this.command(), status, output: status === 'never-run' ? '' : await endOf(this.files.output) };
  }

  /** Resolves when the command has started. @throws Fault `invalid` without one, `conflict` while it runs */
  async start(): Promise<void> {
    const command = this.command();
    if (command === '') throw invalid('This server has no upgrade command. Set INCUS_UPGRADE_COMMAND in the environment of its daemon');
    if (this.status() === 'running') throw conflict('The upgrade command of this server is already running');
    this.isStarting = true;
    try {
      const { files } = this;
      rmSync(files.status, { force: true });
      // Fails on a full disk before anything runs.
      writeFileSync(files.process, '');
      const env = { PATH, INCUS_DIR: this.settings.paths.dir, DEBIAN_FRONTEND: 'noninteractive' };
      const { pid } = await startDetached(['/bin/sh', '-c', WRAPPER, 'upgrade', command, files.status], files.output, { env });
      writeHelperRecord(files.process, inspectProcess(pid) ?? { pid, startTicks: '0' });
      this.log.warn({ output: files.output }, 'started the upgrade command');
    } finally {
      this.isStarting = false;
    }
  }

  private command(): string {
    const { upgradeCommand, paths } = this.settings;
    if (upgradeCommand !== '') return upgradeCommand;
    return paths.sidecar.startsWith(PACKAGE_HOME) && existsSync('/usr/bin/apt-get') ? PACKAGE_COMMAND : '';
  }

  private status(): UpgradeCommand['status'] {
    const { files } = this;
    if (this.isStarting) return 'running';
    if (!existsSync(files.process)) return 'never-run';
    if (readHelperRecord(files.process) !== undefined) return 'running';
    return existsSync(files.status) && readFileSync(files.status, 'utf8') === '0\n' ? 'succeeded' : 'failed';
  }
}

async function endOf(path: string): Promise<string> {
  if (!existsSync(path)) return '';
  const file = await open(path);
  try {
    const position = Math.max(0, (await file.stat()).size - OUTPUT_BYTES);
    const { buffer, bytesRead } = await file.read({ buffer: Buffer.alloc(OUTPUT_BYTES), position });
    return buffer.toString('utf8', 0, bytesRead);
  } finally {
    await file.close();
  }
}
