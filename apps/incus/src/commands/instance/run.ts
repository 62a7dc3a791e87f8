import { isatty } from 'node:tty';
import type { RunMessage } from '@incus/api/instances/instance-run.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import { Instances } from '@incus/client/resources/instances.js';
import { warnOfRefusals, withRunInstance } from '@incus/client/run-session.js';
import type { RunFiles } from '@incus/client/runs/run-files.js';
import { cachesOf, withVolumes } from '@incus/client/runs/run-storage.js';
import { CommandFailure } from '../../cli/command-failure.js';
import { type Call, command } from '../../cli/command.js';
import { boolFlag, intFlag, textFlag } from '../../cli/flags.js';
import { printWarning } from '../../output/stdio.js';
import { CREATE_FLAGS, createRequest, wantedType } from './create-request.js';
import { createFromImage } from './create.js';
import { wantsTerminal } from './exec-mode.js';
import { environmentOf, FLAGS, runAttached } from './exec.js';
import { MOUNT_FLAGS, mountsOf, refusePorts, withDockerVolumes } from './run-mounts.js';
import { ENDING_WARNINGS, exitStatusOf, resultOf, type RunFacts, type RunResult } from './run-result.js';

const { empty: _empty, ephemeral: _ephemeral, ...INSTANCE_FLAGS } = CREATE_FLAGS;
const { mode: _mode, ...EXEC_FLAGS } = FLAGS;

const RUN_FLAGS = {
  ...INSTANCE_FLAGS,
  ...EXEC_FLAGS,
  ...MOUNT_FLAGS,
  // Their short forms are those of `exec` here.
  network: textFlag('Network name'),
  type: textFlag('Instance type'),
  name: textFlag('Server and name of the instance, as [<remote>:][<name>]'),
  'no-wait': boolFlag('Do not wait for the boot and the network'),
  'ready-timeout': intFlag('Seconds that the guest gets to become ready (default 300)', { kind: 'uint32' }),
  result: textFlag('File that gets the outcome of the run as JSON'),
  'detailed-status': boolFlag('Exit with 124 at the deadline, 125 if the platform fails, and 137 after a memory kill'),
};
type RunCall = Call<typeof RUN_FLAGS>;

export const run = command({
  name: 'run',
  usage: '[<remote>:]<image> [flags] [--] [<command line>]',
  short: 'Run a command in a new instance, and delete the instance',
  long: `Run a command in a new instance, and delete the instance

The command starts when the guest has booted and has an address. Input, terminal, signals and exit status are as for "incus exec".
The server deletes the instance when the command ends, and also when this client dies.

With an OCI image, the command runs as the image's user, instead of its entrypoint. Without a command, that of the image runs.`,
  example: `incus run images:debian/12 -- cat /etc/os-release

incus run ci --lifetime 30m -v .:/src --cwd /src --cache npm:/root/.npm -- npm test
    Test the current directory for at most 30 minutes, and copy new and changed files back.`,
  arity: [1, -1],
  flags: RUN_FLAGS,
  translate: withDockerVolumes,
  misuseStatus(argv) {
    const own = argv.includes('--') ? argv.slice(0, argv.indexOf('--')) : argv;
    return exitStatusOf(resultOf({ error: new Error('Invalid flags') }), own.includes('--detailed-status'));
  },
  async run(call) {
    const { cli, flags } = call;
    const facts: RunFacts = {};
    let writeResult: ((result: RunResult) => Promise<void>) | undefined;
    try {
      if (flags.result !== '') writeResult = await (await import('./run-result-file.js')).openResultFile(flags.result);
      await runJob(call, facts);
    } catch (error) {
      facts.error = error;
    }
    const result = resultOf(facts);
    await writeResult?.(result);
    const warning = ENDING_WARNINGS[result.outcome];
    if (warning !== undefined) printWarning(warning);
    cli.exitCode = exitStatusOf(result, flags['detailed-status']);
    if (result.error !== null) throw Object.assign(facts.error as Error, { exitCode: cli.exitCode });
  },
});

async function runJob(call: RunCall, facts: RunFacts): Promise<void> {
  const { cli, args, flags } = call;
  if (flags['force-interactive'] && flags['force-noninteractive']) throw new Error("You can't pass -t and -T at the same time");
  const { volumes, caches, directories, copyOut } = mountsOf(flags);
  const target = { ...cli.config.parseRemote(flags.name), image: cli.config.parseRemote(args[0] ?? '') };
  const server = await cli.server(target.remote);
  const client = flags.target === '' ? server : server.useTarget(flags.target);
  const hasFiles = directories.length + copyOut.length > 0;
  const files = hasFiles
    ? await (await import('@incus/client/runs/run-files.js')).RunFiles.plan(server, directories, copyOut, [...volumes, ...caches])
    : undefined;
  await refusePorts(server, flags.profile ?? []);
  const creation = { ...flags, empty: false, ephemeral: false };
  const asked = await createRequest(client, target.name, creation, {}, true);
  const request = { ...asked, devices: await withVolumes(server, asked, volumes) };
  const runRequest = { timeout: flags['ready-timeout'], no_wait: flags['no-wait'], caches: await cachesOf(server, caches) };
  // A failure of the command must not count as one of the creation, which is repeated with the next address of the image's server.
  const use = (ready: RunMessage): Promise<[PromiseSettledResult<void>]> =>
    Promise.allSettled([execute(call, server, ready, files, facts)]);
  const [outcome] = await createFromImage(cli, client, target, request, wantedType(creation, {}), (body) =>
    withRunInstance(client, { ...body, x_run: runRequest }, use, { onReport: (report) => (facts.report = report) }),
  );
  if (outcome.status === 'rejected') throw outcome.reason;
}

async function execute(call: RunCall, server: IncusClient, ready: RunMessage, files: RunFiles | undefined, facts: RunFacts): Promise<void> {
  const { args, flags, given } = call;
  const { user, group, cwd } = flags;
  const { name, application } = ready;
  const words = args.slice(1);
  facts.instance = name;
  if (words.length === 0 && !application)
    throw new Error('The image has no command. Give one after "--", or use "incus launch" for an instance that stays');
  const hasUser = given.has('user') || given.has('group');
  const exec = {
    command: words,
    interactive: wantsTerminal(flags, isatty),
    environment: environmentOf(flags.env ?? []),
    user,
    group,
    cwd,
    x_application: application ? { user: hasUser ? `${user}:${group}` : '', entrypoint: words.length === 0 } : null,
  };
  await files?.copyIn(name, (!hasUser && ready.user) || { uid: user, gid: group });
  try {
    facts.exitCode = await runAttached(server, name, exec, !flags['disable-stdin']);
  } catch (error) {
    // The server reports these two as errors, also when a script that has run exits with them.
    if (!(error instanceof CommandFailure) || ![126, 127].includes(error.exitCode)) throw error;
    facts.exitCode = error.exitCode;
    facts.error = error;
  }
  if (facts.exitCode !== 0) await warnOfRefusals(server, () => new Instances(server).egress(name));
  await files?.copyOut(name, facts.exitCode);
}
