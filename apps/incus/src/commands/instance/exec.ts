import { isatty } from 'node:tty';
import { messageOf } from '@incus/base/fault.js';
import { execInstance } from '@incus/client/exec-session.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import type { InstanceExecPost } from '@incus/api/instances/instance-exec.js';
import { CommandFailure } from '../../cli/command-failure.js';
import { command } from '../../cli/command.js';
import { boolFlag, intFlag, listFlag, textFlag } from '../../cli/flags.js';
import { splitOnce } from '../../input/key-values.js';
import { makeRaw } from '../../input/raw-terminal.js';
import { exitOnClosedOutput, printLine, printWarning } from '../../output/stdio.js';
import { terminalSize } from '../../output/terminal.js';
import { wantsTerminal } from './exec-mode.js';
import { forwardSignals } from './exec-signals.js';
import { quoted } from '../../output/go-text.js';

export const FLAGS = {
  env: listFlag('Environment variable to set (e.g. HOME=/home/foo)'),
  mode: textFlag('Override the terminal mode (auto, interactive or non-interactive)', { initial: 'auto' }),
  'force-interactive': boolFlag('Force pseudo-terminal allocation', 't'),
  'force-noninteractive': boolFlag('Disable pseudo-terminal allocation', 'T'),
  'disable-stdin': boolFlag('Disable stdin (reads from /dev/null)', 'n'),
  user: intFlag('User ID to run the command as (default 0)', { kind: 'uint32' }),
  group: intFlag('Group ID to run the command as (default 0)', { kind: 'uint32' }),
  cwd: textFlag('Directory to run the command in (default /root)'),
};

export const exec = command({
  name: 'exec',
  usage: '[<remote>:]<instance> [flags] [--] <command line>',
  short: 'Execute commands in instances',
  long: `Execute commands in instances

The command runs directly, not in a shell: variables, redirections and pipes do not work. To use them, run a shell:

  incus exec <instance> -- sh -c "cd /tmp && pwd"

The command gets a terminal (interactive mode) when both standard input and standard output are terminals, unless
--mode says otherwise.`,
  example: `incus exec c1 bash
	Run the "bash" command in instance "c1"

incus exec c1 -- ls -lh /
	Run the "ls -lh /" command in instance "c1"`,
  arity: [2, -1],
  flags: { ...FLAGS, detach: boolFlag('Leave the command running in a container, and print its ID for "incus command"') },
  async run({ cli, args, flags }) {
    if (flags['force-interactive'] && flags['force-noninteractive']) throw new Error("You can't pass -t and -T at the same time");
    if (flags.mode !== 'auto' && (flags['force-interactive'] || flags['force-noninteractive'])) {
      throw new Error("You can't pass -t or -T at the same time as --mode");
    }
    if (!['auto', 'interactive', 'non-interactive'].includes(flags.mode))
      throw new Error(`Invalid --mode ${quoted(flags.mode)}: use auto, interactive or non-interactive`);
    if (flags.detach && wantsTerminal(flags, () => false)) throw new Error('A detached command cannot have a terminal');
    const [target, ...words] = args;
    const { client, name } = await cli.resource(target!);
    const request = {
      command: words,
      interactive: wantsTerminal(flags, isatty),
      environment: environmentOf(flags.env ?? []),
      user: flags.user,
      group: flags.group,
      cwd: flags.cwd,
    };
    if (flags.detach) {
      const { DetachedCommands } = await import('@incus/client/resources/detached-commands.js');
      const options = { environment: request.environment, uid: flags.user, gid: flags.group, cwd: flags.cwd };
      return printLine((await new DetachedCommands(client, name).start(words, options)).id);
    }
    cli.exitCode = await runAttached(client, name, request, !flags['disable-stdin']);
  },
});

/** Runs a command with the streams and signals of this process. @returns Its exit code */
export async function runAttached(
  client: IncusClient,
  name: string,
  request: Partial<InstanceExecPost>,
  hasInput: boolean,
): Promise<number> {
  const { interactive = false } = request;
  const restore = interactive && isatty(0) ? makeRaw() : undefined;
  try {
    const size = terminalSize(1);
    exitOnClosedOutput();
    const streams = { stdin: hasInput ? process.stdin : undefined, stdout: process.stdout, stderr: process.stderr };
    const session = await execInstance(client, name, { ...request, width: size?.width ?? 0, height: size?.height ?? 0 }, streams);
    if (session.control !== undefined) forwardSignals(session.control, interactive, size);
    try {
      return (await session.wait()).exitCode ?? 0;
    } catch (error) {
      throw new CommandFailure(messageOf(error), session.exitCode() ?? 1, { cause: error });
    } finally {
      if (session.isOutputCut) printWarning('The output is incomplete: its connection to the server broke');
    }
  } finally {
    restore?.();
  }
}

/** The kind of terminal goes along; everything else only when asked for. */
export function environmentOf(entries: readonly string[]): Record<string, string> {
  // Windows consoles understand what xterm does, and do not say so.
  const term = process.env['TERM'] ?? (process.platform === 'win32' ? 'xterm-256color' : undefined);
  return { ...(term === undefined ? {} : { TERM: term }), ...Object.fromEntries(entries.map((entry) => splitOnce(entry, '='))) };
}
