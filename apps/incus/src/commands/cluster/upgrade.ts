import { nameOf, RollingUpgrade, UPGRADE_DEFAULTS } from '@incus/client/rolling-upgrade.js';
import { command } from '../../cli/command.js';
import { boolFlag, intFlag } from '../../cli/flags.js';
import { printLine } from '../../output/stdio.js';

export const upgrade = command({
  name: 'upgrade',
  usage: '[<remote>:]',
  short: 'Upgrade the members one at a time',
  long: `Upgrade the members one at a time

Each member runs its own upgrade command: the package manager, or what root has
set in INCUS_UPGRADE_COMMAND. The next member begins when this one has served
for the settle time, and the leader is last. The upgrade stops at the first
member that fails. Run the command again to resume.

Members can go back to the older version until the cluster takes its schema
step. That happens when all members are upgraded or, if the server key
cluster.upgrade_finalize is "manual", with --finalize.`,
  arity: [0, 1],
  flags: {
    'dry-run': boolFlag('Show the order and the commands, and change nothing'),
    finalize: boolFlag('Take the schema step; afterwards no member can go back'),
    settle: intFlag('Seconds that an upgraded member must serve before the next one begins', { initial: UPGRADE_DEFAULTS.settleSeconds }),
    timeout: intFlag('Seconds that the upgrade of one member may take', { initial: UPGRADE_DEFAULTS.timeoutSeconds }),
  },
  async run({ cli, args, flags }) {
    if (flags.settle < 0 || flags.timeout <= flags.settle)
      throw new Error('--timeout must be longer than --settle, which must not be negative');
    const { client, name } = await cli.resource(args[0] ?? '');
    // It could be meant as the one member to upgrade.
    if (name !== '') throw new Error(`Unexpected argument ${JSON.stringify(name)}: this command upgrades all members of a remote`);
    await client.requireExtension('x_upgrade');
    const say = (line: string): void => void (cli.quiet || printLine(line));
    const rolling = new RollingUpgrade(client, {
      settleMs: flags.settle * 1000,
      timeoutMs: flags.timeout * 1000,
      onMember: (member, phase) =>
        say(phase === 'begun' ? `Upgrading ${nameOf(member)} from ${member.release}` : `Upgraded ${nameOf(member)} to ${member.release}`),
    });
    if (flags.finalize) return say(await rolling.finalize(flags['dry-run']));
    const plan = await rolling.checkedPlan();
    if (!flags['dry-run'] || plan.steps.length === 0) return say(await rolling.run(plan));
    for (const step of plan.steps) say(`Would upgrade ${nameOf(step.member)} from ${step.member.release}: ${step.command}`);
  },
});
