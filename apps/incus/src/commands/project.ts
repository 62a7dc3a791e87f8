import { isTrue } from '@incus/api/values/go-text.js';
import type { AccessEntry } from '@incus/api/access/access.js';
import type { Project, ProjectPut, ProjectState } from '@incus/api/projects/project.js';
import { path } from '@incus/client/incus-client.js';
import { CodedError } from '../coded-error.js';
import { command, group } from '../cli/command.js';
import { boolFlag, columnsFlag, formatFlag, listFlag, textFlag } from '../cli/flags.js';
import { confirmDeletion } from '../input/confirm-deletion.js';
import type { Column } from '../output/columns.js';
import { parseColumns, rowsOf, yesNo } from '../output/columns.js';
import { quoted } from '../output/go-text.js';
import { byColumns } from '../output/natural-sort.js';
import { checkListFormat, printListing, yamlOf } from '../output/render.js';
import { binarySize } from '../output/sizes.js';
import { print, printLine } from '../output/stdio.js';
import { pairsOf, yamlFromStdin } from './objects/create.js';
import type { ObjectKind } from './objects/kind.js';
import { locate } from './objects/kind.js';
import { editVerb, getVerb, renameVerb, setVerb, showVerb, unsetVerb } from './objects/verbs.js';
import { FILTER_HELP, filtered, remoteAndFilters } from './objects/filters.js';
import { lookAt } from '../config/looking.js';
import type { Cli } from '../cli/cli.js';
import { share, unshare } from './project-share.js';

const KIND: ObjectKind = {
  noun: 'project',
  usage: '[<remote>:]<project>',
  words: 1,
  shape: 'Project',
  putShape: 'ProjectPut',
  confinesRoles: true,
  url: ([name]) => path`/1.0/projects/${name!}`,
};

const create = command({
  name: 'create',
  aliases: ['add'],
  usage: KIND.usage,
  short: 'Create projects',
  example: `incus project create p1
    Create a project named p1

incus project create p1 < config.yaml
    Create a project named p1 with configuration from config.yaml`,
  arity: [1, 1],
  flags: {
    config: listFlag('Config key/value to apply to the new project', 'c'),
    description: textFlag('Project description'),
  },
  async run({ cli, args, flags }) {
    const input = await yamlFromStdin<ProjectPut>('ProjectPut');
    const { client, names } = await locate(KIND, cli, args);
    const config = { ...input.config, ...pairsOf(flags.config ?? [], (entry) => `Bad key=value pair: ${quoted(entry)}`) };
    const description = flags.description || (input.description ?? '');
    await client.post('/1.0/projects', { config, description, name: names[0]! });
    if (!cli.quiet) printLine(`Project ${names[0]!} created`);
  },
});

const remove = command({
  name: 'delete',
  aliases: ['rm'],
  usage: `${KIND.usage}...`,
  short: 'Delete projects',
  arity: [1, -1],
  flags: { force: boolFlag('Force delete the project and everything it contains.', 'f') },
  run: ({ cli, args, flags }) => cli.forEachResource(args, (_resource, argument) => deleteProject(cli, argument, flags.force)),
});

async function deleteProject(cli: Cli, argument: string, force: boolean): Promise<void> {
  const { client, remote, names, url } = await locate(KIND, cli, [argument]);
  const name = names[0]!;
  if (force) {
    await lookAt(client, url);
    confirmDeletion(`Remove ${name} and everything it contains (instances, images, volumes, networks, ...) (yes/no): `);
    await client.requireExtension('projects_force_delete');
    await client.delete(url, { query: { force: 1 } });
  } else await client.delete(url);
  if (!cli.quiet) printLine(`Project ${name} deleted`);
  const configured = cli.config.remotes.get(remote);
  if (configured?.project !== name) return;
  configured.project = '';
  cli.config.save();
}

const DEFAULT_COLUMNS = 'nipvbwzdu';
interface Row extends Project {
  readonly current: boolean;
}

const feature = (name: string, key: string): Column<Row> => ({
  name,
  show: (it) => yesNo(isTrue(it.config[`features.${key}`])),
});
const COLUMNS: Readonly<Record<string, Column<Row>>> = {
  n: { name: 'NAME', show: (it) => (it.current ? `${it.name} (current)` : it.name) },
  i: feature('IMAGES', 'images'),
  p: feature('PROFILES', 'profiles'),
  v: feature('STORAGE VOLUMES', 'storage.volumes'),
  b: feature('STORAGE BUCKETS', 'storage.buckets'),
  w: feature('NETWORKS', 'networks'),
  z: feature('NETWORK ZONES', 'networks.zones'),
  d: { name: 'DESCRIPTION', show: (it) => it.description },
  u: { name: 'USED BY', show: (it) => String((it.used_by ?? []).length) },
};

const list = command({
  name: 'list',
  aliases: ['ls'],
  usage: '[<remote>:] [<filter>...]',
  short: 'List projects',
  long: `List projects

${FILTER_HELP}

Default column layout: nipvbwzdu

Columns (-c):
n - Project Name
i - Images
p - Profiles
v - Storage Volumes
b - Storage Buckets
w - Networks
z - Network Zones
d - Description
u - Used By`,
  arity: [0, -1],
  flags: { columns: columnsFlag(DEFAULT_COLUMNS), format: formatFlag() },
  check: (flags) => checkListFormat(flags.format),
  async run({ cli, args, flags }) {
    const { remote, filters } = remoteAndFilters(cli.config, args);
    const client = await cli.server(remote);
    const { value: all } = await client.get<Project[]>('/1.0/projects', { query: { recursion: 1 } });
    const value = filtered(all, filters, 'Project');
    const current = client.project || 'default';
    const columns = parseColumns(COLUMNS, flags.columns);
    printListing(flags.format, {
      header: columns.map((column) => column.name),
      rows: rowsOf(
        columns,
        value.map((project) => ({ ...project, current: project.name === current })),
      ).sort(byColumns),
      raw: value,
      type: '[]Project',
    });
  },
});

const switchTo = command({
  name: 'switch',
  usage: KIND.usage,
  short: 'Switch the current project',
  arity: [1, 1],
  async run({ cli, args }) {
    const { client, remote, name } = await cli.resource(args[0]!);
    await client.get(path`/1.0/projects/${name}`);
    cli.config.remotes.get(remote)!.project = name;
    cli.config.save();
  },
});

const getCurrent = command({
  name: 'get-current',
  usage: '[<remote>:]',
  short: 'Show the current project',
  arity: [0, 1],
  run({ cli, args }) {
    const name = cli.remoteName(args[0] ?? '');
    const remote = cli.config.remotes.get(name);
    if (remote === undefined) throw new CodedError({ code: 'unknown-remote', word: name }, `Remote ${name} doesn't exist`);
    printLine(remote.project || 'default');
  },
});

const info = command({
  name: 'info',
  usage: KIND.usage,
  short: 'Get a summary of resource allocations',
  arity: [1, 1],
  flags: { 'show-access': boolFlag("Show the instance's access list"), format: formatFlag() },
  check: (flags) => checkListFormat(flags.format),
  async run({ cli, args, flags }) {
    const { client, url } = await locate(KIND, cli, args);
    if (flags['show-access']) {
      const { value } = await client.get<AccessEntry[]>(`${url}/access`);
      return print(yamlOf(value, '[]AccessEntry'));
    }
    const { value } = await client.get<ProjectState>(`${url}/state`);
    const rows = Object.entries(value.resources ?? {}).map(([key, { Limit: limit, Usage: usage }]) => {
      const [resource, pool] = splitResource(key);
      const inBytes = ['database', 'disk', 'memory'].includes(resource);
      const amount = (count: number): string => (inBytes ? binarySize(count) : String(count));
      const name = pool === undefined ? resource : `${resource} (${pool})`;
      return [name.toUpperCase(), limit >= 0 ? amount(limit) : 'UNLIMITED', amount(usage)];
    });
    printListing(flags.format, { header: ['RESOURCE', 'LIMIT', 'USAGE'], rows: rows.sort(byColumns), raw: value, type: 'ProjectState' });
  },
});

/** `disk.default` is about one pool. */
function splitResource(key: string): [resource: string, pool: string | undefined] {
  const at = key.indexOf('.');
  return at < 0 ? [key, undefined] : [key.slice(0, at), key.slice(at + 1)];
}

const edit = editVerb(KIND, {
  example: `incus project edit <project> < project.yaml
    Take the configuration from a file`,
  header: `### The project as YAML. Lines that start with # are ignored.
###
### A project has features and a description, for example:
### config:
###   features.images: "true"
###   features.networks: "true"
###   features.networks.zones: "true"
###   features.profiles: "true"
###   features.storage.buckets: "true"
###   features.storage.volumes: "true"
### description: My own project
### name: my-project
###
### The name is shown but cannot be changed`,
});

export const project = group({
  name: 'project',
  short: 'Manage projects',
  commands: [
    create,
    remove,
    edit,
    getVerb(KIND, { blank: true }),
    list,
    renameVerb(KIND, { title: 'Project', operation: true }),
    setVerb(KIND, 'project'),
    unsetVerb(KIND),
    showVerb(KIND, { short: 'Show project options' }),
    info,
    switchTo,
    getCurrent,
    share,
    unshare,
  ],
});
