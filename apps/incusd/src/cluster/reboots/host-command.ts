import { Fault } from '@incus/base/fault.js';
import { run } from '@incus/drivers/host/programs/process.js';
import type { Settings } from '../../core/config/settings.js';

const PATH = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';

/** Runs a command that root has set in the daemon's environment. @throws Fault with what the command has said */
export async function runHostCommand(settings: Settings, kind: 'reboot' | 'power-off', timeoutMs: number): Promise<void> {
  const command = kind === 'reboot' ? settings.rebootCommand : settings.powerOffCommand;
  const { exitCode, stderr } = await run(['/bin/sh', '-c', command], { env: { PATH, INCUS_DIR: settings.paths.dir }, timeoutMs });
  const said = stderr.trim().slice(-500);
  if (exitCode !== 0) throw new Fault('internal', `The ${kind} command ended with status ${exitCode}${said && `: ${said}`}`);
}
