import type { ApplyObject } from '@incus/api/server/apply.js';
import type { Described } from '@incus/client/compose/described.js';
import { command } from '../../cli/command.js';
import { boolFlag, textFlag } from '../../cli/flags.js';
import { quoted } from '../../output/go-text.js';
import { applyInput } from '../apply/apply-input.js';
import { BUILD_FLAGS } from '../apply/build/service-builds.js';
import { describedService, withDependencies, withRelated, withResources } from './selection.js';
import { APPLY_FLAGS } from './source.js';
import { FILE_FLAGS, FILES_HELP, type StackFiles, stackFiles } from './stack-files.js';

const PULLS = new Map<string, ApplyObject['pull']>([
  ['always', 'always'],
  ['missing', ''],
  ['never', 'never'],
]);

export const up = command({
  name: 'up',
  usage: '[<remote>:][<stack>] [<service>...]',
  short: 'Create, update and start the services of a stack',
  long: `Create, update and start the services of a stack

${FILES_HELP}`,
  example: `incus stack up
    Apply the Compose file in this directory

incus stack up shop web --force-recreate
    Give the service web of shop a fresh root disk`,
  flags: {
    ...APPLY_FLAGS,
    ...FILE_FLAGS,
    ...BUILD_FLAGS,
    'no-deps': boolFlag('Leave out the services that the named ones depend on'),
    'no-store': boolFlag('Keep no files of the stack on the server, and delete those that it has'),
    pull: textFlag('Replaces the pull_policy of images from registries (always, missing or never)'),
    detach: boolFlag('Has no effect: services always run in the background', 'd'),
  },
  async run({ cli, args: [argument = '', ...services], flags }) {
    const pull = PULLS.get(flags.pull);
    if (flags.pull !== '' && pull === undefined) throw new Error(`Invalid --pull ${quoted(flags.pull)}: use always, missing or never`);
    if (flags.prune && services.length > 0) throw new Error('--prune cannot be combined with the names of services');
    const files = await stackFiles(cli, argument, { ...flags, services });
    const { client, input, choices } = files;
    const named = services.map((name) => describedService(input.described, name));
    const chosen = named.length === 0 ? input.described : neededBy(files, named, flags['no-deps']);
    const described = chosen.map((one) =>
      pull !== undefined && one.object.source?.server ? { ...one, object: { ...one.object, pull } } : one,
    );
    const recreated = named.length === 0 ? undefined : named.map(({ object }) => object.name);
    await applyInput(cli, client, { ...input, described }, { ...flags, ...choices, recreated });
  },
});

/** With the running services that restart with one of them. */
function neededBy({ input: { described }, stack }: StackFiles, named: readonly Described[], isAlone: boolean): Described[] {
  if (isAlone) return withResources(described, named);
  const running = (stack?.services ?? []).filter(({ status }) => status === 'Running').map(({ instance }) => instance);
  const follows = (one: ApplyObject, other: ApplyObject): boolean => other.restarts_with.includes(one.name) && running.includes(other.name);
  return withResources(described, withRelated(described, withDependencies(described, named), follows));
}
