import { type AuthRecoveryCodes, SHARING_EXTENSION } from '@incus/api/access/sharing.js';
import { command } from '../../cli/command.js';
import { printErrorLine, printLine } from '../../output/stdio.js';

export const recoveryCodes = command({
  name: 'recovery-codes',
  usage: '[<remote>:]',
  short: 'Replace your recovery codes, and print the new ones',
  long: `Replace your recovery codes, and print the new ones

Each code logs a browser in once. Only colleagues of "incus project share" have them.`,
  arity: [0, 1],
  async run({ cli, args }) {
    const { client } = await cli.remote(args[0] ?? '');
    await client.requireExtension(SHARING_EXTENSION);
    const { identity, codes } = (await client.post<AuthRecoveryCodes>('/1.0/x-auth/recovery-codes', {})).envelope.metadata;
    if (!cli.quiet) printErrorLine(`Each code logs one browser in as ${identity}. Keep them safe. Earlier codes no longer work.`);
    for (const code of codes) printLine(code);
  },
});
