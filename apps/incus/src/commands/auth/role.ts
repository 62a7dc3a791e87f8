import type { AuthRole } from '@incus/api/access/auth-group.js';
import { command, group } from '../../cli/command.js';
import { columnsFlag, formatFlag } from '../../cli/flags.js';
import type { Column } from '../../output/columns.js';
import { quoted } from '../../output/go-text.js';
import { checkListFormat } from '../../output/render.js';
import { printLine } from '../../output/stdio.js';
import { printObjects } from '../objects/listing.js';
import { allowRootFlag, changeGroup, listGroups } from './group.js';
import { refuseProjectFlag, ROLE_ON_PROJECT } from './project-flag.js';

const OBJECTS = `Roles (each includes the roles above it):
  viewer    look at everything but files and consoles
  user      use instances: exec, console, files
  operator  create, change and delete instances, volumes, images, profiles, networks
  manager   change the project itself; on the server: projects and storage pools
  admin     everything

A role whose holder can become root, such as operator of a project that is not
restricted, needs --allow-root.

Objects:
  server                          everything
  project/NAME                    a project and its contents
  instance/NAME                   one instance of the current project (--project)
  image/FINGERPRINT, network/NAME, network_acl/NAME, network_zone/NAME, profile/NAME, storage_volume/POOL/NAME
                                  one object of the current project
  storage_pool/NAME               a storage pool`;

/** @param project Of objects that are in one. */
export function objectOf(text: string, project: string): Omit<AuthRole, 'role'> {
  const at = text.indexOf('/');
  const [type, name] = at < 0 ? [text, ''] : [text.slice(0, at), text.slice(at + 1)];
  if (type !== 'server' && name === '')
    throw new Error(`Invalid object ${quoted(text)}: write "server", or a type and a name such as "project/web"`);
  const isOfServer = type === 'server' || type === 'storage_pool';
  return { type, project: isOfServer ? '' : type === 'project' ? name : project, name };
}

const isSame = (one: AuthRole, other: AuthRole): boolean =>
  (['role', 'type', 'project', 'name'] as const).every((field) => one[field] === other[field]);

export function addRole(roles: AuthRole[], role: AuthRole): void {
  if (!roles.some((known) => isSame(known, role))) roles.push(role);
}

/** The object of a role. */
export const roleText = ({ type, project, name }: AuthRole): string => {
  if (type === 'server') return type;
  return `${type}/${name}${project === '' || type === 'project' ? '' : ` (project ${project})`}`;
};

const add = command({
  name: 'add',
  usage: '[<remote>:]<group> <role> <object>',
  short: 'Grant a role to a group',
  long: `Grant a role to a group\n\n${OBJECTS}`,
  example: `incus auth role add developers operator project/web
incus auth role add guests user instance/demo --project web`,
  arity: [3, 3],
  flags: { 'allow-root': allowRootFlag },
  async run({ cli, args, flags }) {
    const { client } = await cli.resource(args[0]!);
    const role = { role: args[1]!, ...objectOf(args[2]!, client.project || 'default') };
    if (role.project !== cli.flags.project) refuseProjectFlag(cli, ROLE_ON_PROJECT);
    const name = await changeGroup(cli, args[0]!, ({ roles }) => addRole(roles, role), flags['allow-root']);
    if (!cli.quiet) printLine(`Group ${name} is ${role.role} of ${roleText(role)}`);
  },
});

const remove = command({
  name: 'remove',
  usage: '[<remote>:]<group> <role> <object>',
  short: 'Revoke a role from a group',
  arity: [3, 3],
  async run({ cli, args }) {
    const { client } = await cli.resource(args[0]!);
    const role = { role: args[1]!, ...objectOf(args[2]!, client.project || 'default') };
    const name = await changeGroup(cli, args[0]!, (body) => {
      const kept = body.roles.filter((known) => !isSame(known, role));
      if (kept.length === body.roles.length) throw new Error(`The group does not have the role ${role.role} on ${roleText(role)}`);
      body.roles = kept;
    });
    if (!cli.quiet) printLine(`Group ${name} is no longer ${role.role} of ${roleText(role)}`);
  },
});

interface Row {
  readonly group: string;
  readonly role: AuthRole;
}

const DEFAULT_COLUMNS = 'gro';
const COLUMNS: Readonly<Record<string, Column<Row>>> = {
  g: { name: 'GROUP', show: (it) => it.group },
  r: { name: 'ROLE', show: ({ role }) => role.role },
  o: { name: 'OBJECT', show: ({ role }) => roleText(role) },
};

const list = command({
  name: 'list',
  aliases: ['ls'],
  usage: '[<remote>:][<group>]',
  short: 'List the roles of one group or of all groups',
  long: `List the roles of one group or of all groups

Default column layout: gro

Columns (-c):
  g - Group
  r - Role
  o - Object`,
  arity: [0, 1],
  flags: { columns: columnsFlag(DEFAULT_COLUMNS), format: formatFlag() },
  check: (flags) => checkListFormat(flags.format),
  async run({ cli, args, flags }) {
    const { client, name } = await cli.resource(args[0] ?? '');
    const groups = (await listGroups(client)).filter((it) => name === '' || it.name === name);
    if (name !== '' && groups.length === 0) throw new Error(`Group ${quoted(name)} not found`);
    const items = groups.flatMap(({ name: owner, roles }) => (roles ?? []).map((role) => ({ group: owner, role })));
    printObjects({ format: flags.format, columns: flags.columns, known: COLUMNS, items, type: 'any' });
  },
});

export const roles = group({ name: 'role', short: 'Manage the roles of authorization groups', commands: [add, list, remove] });
