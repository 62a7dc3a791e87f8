import { readdirSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { Fault } from '@incus/base/fault.js';
import { inspectProcess } from '@incus/drivers/host/kernel/detached.js';

/** Servers in these state directories keep their logs elsewhere, unless a variable names the directory. */
const SYSTEM_LOGS: Readonly<Record<string, string>> = { '/var/lib/lxd': '/var/log/lxd', '/var/lib/incus': '/var/log/incus' };

/**
 * The instance that a process runs: LXC's monitor names the state directory, and QEMU its log.
 * @returns Undefined: it runs no instance of the server in `dir`.
 */
export function instanceOf(argv: readonly string[], dir: string): string | undefined {
  const command = argv.join(' ');
  if (command.startsWith(`[lxc monitor] ${join(dir, 'containers')} `)) return command.trim().split(' ').at(-1);
  const log = argv.find((word, at) => argv[at - 1] === '-D' && basename(word) === 'qemu.log');
  if (log === undefined || ![join(dir, 'logs'), SYSTEM_LOGS[dir]].includes(dirname(dirname(log)))) return undefined;
  return basename(dirname(log));
}

/** Only their daemon can stop instances cleanly. @throws Fault `precondition`: instances run, and their daemon does not */
export function refuseOrphans(name: string, dir: string): void {
  const names = readdirSync('/proc')
    .filter((pid) => /^\d+$/.test(pid))
    .flatMap((pid) => instanceOf(inspectProcess(Number(pid))?.argv ?? [], dir) ?? []);
  if (names.length === 0) return;
  throw new Fault('precondition', `${name} does not run, but its instances do: ${names.join(', ')}. Start ${name}, or stop them`);
}
