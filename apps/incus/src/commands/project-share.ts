import type { AuthLoginLink } from '@incus/api/access/auth-login.js';
import { SHARING_EXTENSION, type SharePlan, type SharesPost } from '@incus/api/access/sharing.js';
import type { ApplyOutcome } from '@incus/api/server/apply.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { type IncusClient, path } from '@incus/client/incus-client.js';
import { command } from '../cli/command.js';
import { boolFlag, listFlag, textFlag } from '../cli/flags.js';
import { runOperation } from '../cli/wait.js';
import { localDate } from '../output/dates.js';
import { Progress } from '../output/progress.js';
import { printLine } from '../output/stdio.js';
import { newClientToken, remoteAddCommand } from './auth/client-token.js';
import { pairsOf } from './objects/create.js';
import { printPlan } from './protection/change.js';

const URL = '/1.0/x-shares';
const USAGE = '[<remote>:]<project> <name>';
const QUOTAS = ['instances', 'cpu', 'memory', 'disk'] as const;

export const share = command({
  name: 'share',
  usage: USAGE,
  short: 'Give a colleague a restricted project, with quotas and a login',
  long: `Give a colleague a restricted project, with quotas and a login

Creates the project, or restricts an existing one. It allows snapshots and
backups, fills the default profile, and prints a link for the browser and a
token for the command line. If a step fails, it undoes the others.

Run it again to change the quotas or grants. Keys that you leave out stay.`,
  example: `incus project share team ann --memory 16GiB --domain team.example.com
    Let Ann run apps in 16 GiB, and publish them below that domain`,
  arity: [2, 2],
  flags: {
    instances: textFlag('Quota of instances (new project: 8)'),
    cpu: textFlag('Quota of CPUs'),
    memory: textFlag('Quota of memory (new project: 8GiB)'),
    disk: textFlag('Quota of disk space, or "none" (new project: 100GiB)'),
    domain: listFlag('Domain for its routes; repeat it for all that the project shall have'),
    repository: textFlag('Backup repositories that it may use, separated by commas (default: the only one)'),
    storage: textFlag('Storage pool of its default profile (default: as in the project "default")'),
    network: textFlag('Use this network of the project "default" instead of networks of its own'),
    config: listFlag('Further key=value of the project; an empty value unsets the key', 'c'),
    'existing-user': boolFlag('The colleague is the person who has other roles under that name'),
    'dry-run': boolFlag('Print the plan, and change nothing'),
  },
  async run({ cli, args, flags, given }) {
    const { client, name: project } = await cli.resource(args[0]!);
    await client.requireExtension(SHARING_EXTENSION);
    const config: ConfigMap = {
      ...pairsOf(flags.config ?? [], (pair) => `Bad key=value pair: ${pair}`),
      ...Object.fromEntries(QUOTAS.filter((name) => given.has(name)).map((name) => [`limits.${name}`, flags[name]])),
      ...(given.has('domain') && { 'restricted.ingress.domains': (flags.domain ?? []).join(',') }),
      ...(given.has('repository') && { 'restricted.backups.repositories': flags.repository }),
    };
    const body: SharesPost = {
      project,
      name: args[1]!,
      config,
      pool: flags.storage,
      network: flags.network,
      existing_user: flags['existing-user'],
    };
    const plan = (await client.post<SharePlan>(`${URL}/x-plan`, body)).envelope.metadata;
    if (flags['dry-run'] || !cli.quiet) printPlan(plan);
    if (flags['dry-run']) return;
    const { metadata } = await runOperation(client, Progress.timed(cli.quiet, 'Working'), { method: 'POST', url: URL, body });
    for (const note of (metadata as ApplyOutcome | null)?.notes ?? []) printLine(`Note: ${note}`);
    if (plan.is_new) await invite(client, body);
    else if (!cli.quiet) printLine(`${body.name} keeps the same logins. For a new link, run: incus auth login-link user/${body.name}`);
  },
});

async function invite(client: IncusClient, { project, name }: SharesPost): Promise<void> {
  const identity = `user/${name}`;
  const link = (await client.post<AuthLoginLink>('/1.0/x-auth/login-links', { identity, expiry: '' })).envelope.metadata;
  const token = await newClientToken(client, identity);
  printLine(`\nSend these to ${name}. Each works once, until ${localDate(token.expires_at)}.`);
  printLine(`In a browser:\n  ${link.urls[0] ?? ''}`);
  printLine(`On the command line:\n  ${remoteAddCommand(project, token)}`);
}

export const unshare = command({
  name: 'unshare',
  usage: USAGE,
  short: 'Take a project away from a colleague',
  long: `Take a project away from a colleague

The project and its instances stay. With the last project, a colleague loses
all logins, passkeys, clients and recovery codes.`,
  arity: [2, 2],
  async run({ cli, args }) {
    const { client, name: project } = await cli.resource(args[0]!);
    await client.requireExtension(SHARING_EXTENSION);
    await client.useProject(project).delete(path`/1.0/x-shares/${args[1]!}`);
    if (!cli.quiet) printLine(`Project ${project} is no longer shared with ${args[1]}`);
  },
});
