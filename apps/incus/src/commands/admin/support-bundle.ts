import { existsSync } from 'node:fs';
import { command } from '../../cli/command.js';
import { quoted } from '../../output/go-text.js';
import { Progress } from '../../output/progress.js';
import { isStandardOutput, saveReply } from '../transfer/save-reply.js';

export const supportBundle = command({
  name: 'support-bundle',
  usage: '[<remote>:] [<file>]',
  short: 'Collect logs and state of all members for a bug report',
  long: `Collect logs and state of all members for a bug report

Writes a .tar.gz that only you may read; "-" is standard output. Passwords,
tokens, keys, environment variables, cloud-init data and user.* values are
removed. Names and addresses stay, so read the bundle before you send it.

It needs no quorum. Members that do not answer are named and left out.`,
  arity: [0, 2],
  flags: {},
  async run({ cli, args }) {
    const hasRemote = args.length === 2 || args[0]?.endsWith(':') === true;
    const [remote = '', file = defaultName()] = hasRemote ? args : ['', ...args];
    // An existing file would keep its mode, and its readers.
    if (!isStandardOutput(file) && existsSync(file)) throw new Error(`File ${quoted(file)} already exists`);
    const { client } = await cli.resource(remote);
    await client.requireExtension('x_support_bundle');
    const progress = new Progress(cli.quiet || isStandardOutput(file), (state) => `Saving the support bundle: ${state}`);
    await saveReply(await client.stream('GET', '/1.0/x-support-bundle'), file, progress, false);
    progress.done(`Support bundle saved as ${file}`);
  },
});

const defaultName = (): string => `incus-support-${new Date().toISOString().replace(/[-:]|\.\d+/g, '')}.tar.gz`;
