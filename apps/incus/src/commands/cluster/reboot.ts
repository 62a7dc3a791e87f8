import { setTimeout as pause } from 'node:timers/promises';
import type { MemberReboot, RebootPost } from '@incus/api/cluster/reboot.js';
import { messageOf } from '@incus/base/fault.js';
import { ConnectError, hasStatus } from '@incus/client/api-error.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import { command } from '../../cli/command.js';
import { boolFlag, intFlag } from '../../cli/flags.js';
import { askBool } from '../../input/ask.js';
import { quoted } from '../../output/go-text.js';
import { printLine } from '../../output/stdio.js';

const URL = '/1.0/x-reboot';
const LOOK_MS = 500;

export const reboot = command({
  name: 'reboot',
  usage: '[[<remote>:]<member>...]',
  short: 'Reboot the members one at a time',
  long: `Reboot the members one at a time

Each member waits for a healthy cluster, evacuates itself, runs the command that
root has set in INCUS_REBOOT_COMMAND, and takes its instances back. The first
failure stops the rest. Without names, all members are rebooted.

The members do this themselves, so it continues when this command ends. Use
--wait to follow it again.`,
  arity: [0, -1],
  flags: {
    force: boolFlag('Reboot without asking for confirmation', 'f'),
    wait: boolFlag('Follow the running reboot, or show the result of the last one'),
    cancel: boolFlag('Cancel the reboots that have not begun'),
    timeout: intFlag('Seconds without progress after which this command stops waiting', { initial: 3600 }),
  },
  async run({ cli, args, flags }) {
    const [first, ...more] = await Promise.all((args.length === 0 ? [''] : args).map((argument) => cli.resource(argument)));
    if (first === undefined || more.some(({ remote }) => remote !== first.remote)) throw new Error('All members must be of one remote');
    const [{ client }, members] = [first, [first, ...more].flatMap(({ name }) => name || [])];
    if (flags.wait && flags.cancel) throw new Error("Can't specify --wait with --cancel");
    if ((flags.wait || flags.cancel) && members.length > 0) throw new Error('--wait and --cancel take no members');
    await client.requireExtension('x_cluster_reboot');
    if (flags.cancel) return client.delete(URL);
    if (!flags.wait) {
      const whom = members.length === 0 ? 'all cluster members' : members.map(quoted).join(', ');
      if (!flags.force && !askBool(`Are you sure you want to reboot ${whom}? (yes/no) [default=no]: `, 'no')) return;
      await client.call('POST', URL, { body: { members } satisfies RebootPost });
    }
    await follow(client, flags.timeout * 1000, (line) => void (cli.quiet || printLine(line)));
  },
});

/** The member that the client talks to may be rebooting itself. */
async function follow(client: IncusClient, timeoutMs: number, say: (line: string) => void): Promise<void> {
  const said = new Map<string, string>();
  let [changedAtMs, silence] = [performance.now(), ''];
  for (; performance.now() - changedAtMs < timeoutMs; await pause(LOOK_MS)) {
    const answer = await client.get<MemberReboot[]>(URL).catch((error: unknown) => {
      if (error instanceof ConnectError || hasStatus(error, 503) || hasStatus(error, 500)) return messageOf(error);
      throw error;
    });
    silence = typeof answer === 'string' ? `: ${answer}` : '';
    if (typeof answer === 'string') continue;
    const rows = answer.value;
    if (rows.length === 0) throw new Error('No rolling reboot has been started');
    for (const { member, status, message } of rows) {
      const line = `${member}: ${status}${message === '' ? '' : ` (${message})`}`;
      if (said.get(member) === line || /^(asked|failed)$/.test(status) || (status === 'waiting' && message === '')) continue;
      said.set(member, line);
      changedAtMs = performance.now();
      say(line);
    }
    if (rows.every(({ status }) => status === 'done')) return;
    const failed = rows.find(({ status }) => status === 'failed');
    if (rows.every(({ status }) => /^(done|failed|cancelled)$/.test(status)))
      throw new Error(
        failed === undefined ? 'The reboot was cancelled' : `The reboot stopped at member ${quoted(failed.member)}: ${failed.message}`,
      );
  }
  throw new Error(`The reboot has made no progress for ${timeoutMs / 1000} s${silence}. It continues unless you cancel it with --cancel`);
}
