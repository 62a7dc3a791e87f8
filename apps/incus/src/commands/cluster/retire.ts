import type { ClusterNotices } from '@incus/api/cluster/cluster.js';
import { RETIRE_MEMBER_URL, type RetireMemberPost } from '@incus/api/server/task.js';
import { command } from '../../cli/command.js';
import { textFlag } from '../../cli/flags.js';
import { quoted } from '../../output/go-text.js';
import { printLine } from '../../output/stdio.js';
import { runTask, TASK_FLAGS } from '../objects/task.js';
import { memberUrl } from './member.js';
import { printNotices } from './notices.js';

export const retire = command({
  name: 'retire',
  usage: '[<remote>:]<member>',
  short: 'Move everything off a cluster member, and remove it',
  long: `Move everything off a cluster member, and remove it

Its instances and stacks move and keep running. Its replicas, volumes, images,
groups and roles go to other servers. The command refuses while the member has
the only copy of something that cannot move, such as a backup repository.
After an interruption, the same command goes on with what is left.`,
  example: `incus cluster retire one --dry-run
    Show where everything on the member "one" would go.`,
  arity: [1, 1],
  flags: { ...TASK_FLAGS, successor: textFlag('Member that is preferred for its replicas, unattached volumes, groups and roles') },
  async run({ cli, args, flags }) {
    const { client, name } = await cli.resource(args[0]!);
    if (name === '') throw new Error('Missing cluster member name');
    const body: RetireMemberPost = { successor: flags.successor };
    const lastStep = `Remove member ${quoted(name)} from the cluster`;
    if (!(await runTask(cli, client, { url: RETIRE_MEMBER_URL, body, target: name, activity: 'Retiring the member', lastStep }, flags)))
      return;
    const { envelope } = await client.call<ClusterNotices | null>('DELETE', memberUrl(name));
    if (!cli.quiet) printLine(`Member ${name} retired. It is an empty standalone server now`);
    printNotices(envelope.metadata);
  },
});
