import type { AuthGroupPut, AuthRole } from '@incus/api/access/auth-group.js';
import type { AuthLoginLink, AuthLoginLinksPost } from '@incus/api/access/auth-login.js';
import type { Cli, Resource } from '../../cli/cli.js';
import { command } from '../../cli/command.js';
import { textFlag } from '../../cli/flags.js';
import { localDate } from '../../output/dates.js';
import { quoted } from '../../output/go-text.js';
import { printErrorLine, printLine } from '../../output/stdio.js';
import { allowRootFlag, changeGroup, listGroups, rootQuery } from './group.js';
import { refuseProjectFlag } from './project-flag.js';
import { addRole, objectOf, roleText } from './role.js';

const USER = 'user/';

export const loginLink = command({
  name: 'login-link',
  usage: '[<remote>:][<identity>]',
  short: 'Print a single-use link that logs a browser in',
  long: `Print a single-use link that logs a browser in

The link works once, within 15 minutes, or within a day if it is for a colleague of
"incus project share". Without an identity the browser gets your own rights.

An administrator can name:
  user/NAME         a person, with the roles of the groups that list this name
  tls/FINGERPRINT   a client certificate`,
  example: `incus auth login-link

incus auth login-link user/bob --role viewer
    Create the group "bob", whose only member may look at everything, and print a link for that person

incus auth login-link user/carol --role operator --on project/web --expiry 2H
    Let a person work in one project for two hours`,
  arity: [0, 1],
  flags: {
    'allow-root': allowRootFlag,
    expiry: textFlag('Lifetime of the login, such as 2H or 7d. It then cannot register a passkey (default: core.login_expiry)'),
    role: textFlag('Grant this role to user/NAME first, through a group NAME'),
    on: textFlag('Object for --role, as in "incus auth role add"', { initial: 'server' }),
  },
  async run({ cli, args, flags }) {
    if (flags.role === '' && flags.on !== 'server') throw new Error('--on needs --role');
    const resource = await cli.resource(args[0] ?? '');
    const { client, name: identity } = resource;
    await client.requireExtension('x_auth_logins');
    const role = flags.role === '' ? undefined : { role: flags.role, ...objectOf(flags.on, client.project || 'default') };
    if (role?.project !== cli.flags.project) refuseProjectFlag(cli, 'Use user/NAME with --role and --on project/NAME');
    if (role !== undefined) await grant(cli, resource, role, flags['allow-root']);
    const body: AuthLoginLinksPost = { identity, expiry: flags.expiry };
    const link = (await client.post<AuthLoginLink>('/1.0/x-auth/login-links', body)).envelope.metadata;
    const [first = '', ...others] = link.urls;
    if (!cli.quiet) printErrorLine(`This link logs one browser in as ${link.identity}. Open it before ${localDate(link.expires_at)}:`);
    printLine(first);
    if (!cli.quiet && others.length > 0)
      printErrorLine(`Other addresses of the server: ${others.map((url) => url.split('/')[2]).join(', ')}`);
  },
});

/** Gives a user a role through a group of its own. */
async function grant(cli: Cli, { client, remote, name: identity }: Resource, role: AuthRole, allowsRoot: boolean): Promise<void> {
  if (!identity.startsWith(USER)) throw new Error('--role needs an identity user/NAME');
  const name = identity.slice(USER.length);
  const groups = await listGroups(client);
  const others = groups.filter((group) => group.name !== name && group.members.includes(identity)).map((group) => quoted(group.name));
  if (others.length > 0)
    throw new Error(`${identity} already has the roles of ${others.join(', ')}. Choose another name, or leave out --role for that person`);
  const extend = ({ members, roles }: AuthGroupPut): void => {
    if (members.length !== 1 || members[0] !== identity)
      throw new Error(
        `Group ${quoted(name)} exists, and is not for ${identity} alone. Use "incus auth role add" and "incus auth identity add"`,
      );
    addRole(roles, role);
  };
  const post = { name, description: `Roles of ${identity}`, members: [identity], roles: [role] };
  if (groups.some((group) => group.name === name)) await changeGroup(cli, `${remote}:${name}`, extend, allowsRoot);
  else await client.post('/1.0/x-auth/groups', post, { query: rootQuery(allowsRoot) });
  if (!cli.quiet) printErrorLine(`Group ${name} with the member ${identity} is ${role.role} of ${roleText(role)}`);
}
