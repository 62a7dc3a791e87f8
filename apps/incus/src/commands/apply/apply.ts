import { APPLY_EXTENSION } from '@incus/api/server/apply.js';
import { shellCommand } from '@incus/base/shell-command.js';
import { command } from '../../cli/command.js';
import { boolFlag, listFlag, textFlag } from '../../cli/flags.js';
import { printRaw } from '../../output/stdio.js';
import { Export } from './export.js';
import { readInput } from './input.js';
import { applyInput } from './apply-input.js';
import { UPDATE_FLAGS } from './update-flags.js';
import { BUILD_FLAGS } from './build/service-builds.js';
import { ROUTE_FLAGS } from './route-report.js';

export const apply = command({
  name: 'apply',
  usage: '[<remote>:]',
  short: 'Make projects, networks, volumes, profiles and instances as files describe them',
  long: `Make projects, networks, volumes, profiles and instances as files describe them

Each YAML document has a kind, a name, and the fields that "show" prints. Instances also have an image and a state.
A Compose file applies too. The server checks the whole plan first: if it has an error, nothing is changed.

The exit code is 0 on success, 1 after an error, and 2 if --dry-run has found something to change.`,
  example: `incus apply -f shop/ --dry-run
    Show what would change

incus apply -f compose.yaml --prune
    Create or update the services, and delete those that the file no longer has

incus apply --export --project shop > shop.yaml
    Write what a project has as a file`,
  arity: [0, 1],
  flags: {
    file: listFlag('File or directory to apply, or - for standard input', 'f'),
    'dry-run': boolFlag('Show the plan, and change nothing'),
    prune: boolFlag('Delete what this stack has created and no longer describes'),
    exact: boolFlag('Also remove the keys and devices that this stack has not written'),
    'no-store': boolFlag('Keep no files of the stack on the server, and delete those that it has'),
    restart: boolFlag('Restart the instances whose changes need it'),
    ...UPDATE_FLAGS,
    ...BUILD_FLAGS,
    ...ROUTE_FLAGS,
    stack: textFlag('Name of the stack (default: the name of the file or directory)'),
    profile: listFlag('Profile of the Compose file whose services run too'),
    'env-file': listFlag('File with the variables of the Compose file (default: .env)'),
    yes: boolFlag('Delete data without asking', 'y'),
    export: boolFlag('Print what the project has, as documents'),
  },
  async run({ cli, args, flags }) {
    const { file: paths = [], stack: set, prune, restart } = flags;
    const updates = flags.build || flags['accept-routes'] || flags['force-recreate'] || flags['no-rollback'] || flags['wait-timeout'] > 0;
    if (flags.export && (paths.length > 0 || updates || prune || restart || flags.exact || flags['dry-run'] || set !== ''))
      throw new Error('--export cannot be combined with the flags for applying');
    const { client, remote, name } = await cli.resource(args[0] ?? '');
    if (name !== '') throw new Error(`Name files with -f: incus apply -f ${shellCommand(name)}`);
    if (!flags.export && paths.length === 0) throw new Error('Name files with -f: incus apply -f FILE');
    if (flags.export) {
      await client.requireExtension(APPLY_EXTENSION);
      return printRaw(await new Export(cli, client).text());
    }
    const input = await readInput({ cli, client, remote }, paths, { ...flags, set });
    if (input.set === '' && prune) throw new Error('--prune needs --stack here, because the input has no single name');
    await applyInput(cli, client, input, flags);
  },
});
