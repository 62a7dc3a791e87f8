import { isInstanceServer } from '../../config/connect.js';
import type { Instance, InstanceFull } from '@incus/api/instances/instance.js';
import type { InstanceSnapshot } from '@incus/api/instances/instance-snapshot.js';
import { messageOf } from '@incus/base/fault.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import type { ClientConfig } from '../../config/client-config.js';
import { command } from '../../cli/command.js';
import { boolFlag, columnsFlag, formatFlag } from '../../cli/flags.js';
import { requireProject } from '../../cli/known-project.js';
import { rowsOf } from '../../output/columns.js';
import { byBytes, quoted } from '../../output/go-text.js';
import { byColumns } from '../../output/natural-sort.js';
import { checkListFormat, printListing } from '../../output/render.js';
import { printErrorLine } from '../../output/stdio.js';
import { namesRemote, remoteAndFilters } from '../objects/filters.js';
import { withImageUpdates } from './image-updates.js';
import { DEFAULT_COLUMNS, instanceColumns } from './list-columns.js';
import type { InstanceColumn, ListedInstance } from './list-columns.js';
import { instanceTest, needsState, serverFilter } from './list-filter.js';
import { LIST_HELP } from './list-help.js';

const TABLE_FORMATS = /^(table|csv|compact|markdown)(,|$)/;

export const list = command({
  name: 'list',
  aliases: ['ls'],
  usage: '[<remote>:] [<filter>...]',
  short: 'List instances',
  long: LIST_HELP,
  example: `incus list -c nFs46,volatile.eth0.hwaddr:MAC,config:image.os,devices:eth0.parent:ETHP
  Custom columns from instance options and from a device.

incus list -c ns,user.comment:comment
  Names and states, and a comment kept in a user option.`,
  arity: [0, -1],
  flags: {
    columns: columnsFlag(DEFAULT_COLUMNS),
    format: formatFlag(),
    fast: boolFlag('Fast mode (same as --columns=nsacPt)'),
    'all-projects': boolFlag('Display instances from all projects'),
    'all-remotes': boolFlag('Display instances from all remotes'),
  },
  check: (flags) => checkListFormat(flags.format),
  async run({ cli, args, flags }) {
    if (cli.flags.project !== '' && flags['all-projects']) throw new Error("Can't specify --project with --all-projects");
    const { remote, filters } = remoteAndFilters(cli.config, args);
    // Whether the server is clustered only decides about one column, so the instances are asked for at the same time.
    const guess = instanceColumns(flags, true);
    const wanted = { allProjects: flags['all-projects'], filters, isTable: TABLE_FORMATS.test(flags.format) };
    const instancesOf = async (name: string): Promise<ListedInstance[]> => {
      const client = await cli.server(name);
      const found = (await fetchInstances(client, guess, wanted)).filter(instanceTest(filters));
      if (found.length === 0 && !wanted.allProjects) await requireProject(client);
      const all = guess.some((column) => column.asksImageServers) ? await withImageUpdates(client, found, flags['all-projects']) : found;
      return all.map((instance) => ({ ...instance, remote: name }));
    };
    const everywhere = flags['all-remotes'];
    if (everywhere && namesRemote(args[0])) throw new Error("Can't specify a remote with --all-remotes");
    const [shown, clustered] = everywhere
      ? [await ofAllRemotes(cli.config, instancesOf), true]
      : await Promise.all([instancesOf(remote), cli.server(remote).then((client) => client.isClustered())]);
    const columns = instanceColumns(flags, clustered);
    printListing(flags.format, {
      header: columns.map((column) => column.name),
      rows: rowsOf(columns, shown).sort(byColumns),
      raw: shown,
      type: everywhere ? '[]InstanceWithRemote' : '[]InstanceFull',
    });
  },
});

/** Asks all remotes at once. One that fails is reported and left out. */
async function ofAllRemotes(config: ClientConfig, instancesOf: (remote: string) => Promise<ListedInstance[]>): Promise<ListedInstance[]> {
  const names = [...config.remotes].filter(([, remote]) => isInstanceServer(remote)).map(([name]) => name);
  const lists = names.sort(byBytes).map((name) =>
    instancesOf(name).catch((error: unknown) => {
      printErrorLine(`Skipping remote ${quoted(name)}: ${messageOf(error)}`);
      return [];
    }),
  );
  return (await Promise.all(lists)).flat();
}

interface Wanted {
  readonly allProjects: boolean;
  readonly filters: readonly string[];
  /** It shows only the number of snapshots. A server that cannot count them sends them. */
  readonly isTable: boolean;
}

/** Everything in one request where a column or a filter needs it; plain instances otherwise. */
async function fetchInstances(client: IncusClient, columns: readonly InstanceColumn[], wanted: Wanted): Promise<InstanceFull[]> {
  const needsMore = columns.some((column) => column.needs !== undefined) || wanted.filters.some(needsState);
  const { value } = await client.get<InstanceFull[] | Instance[]>('/1.0/instances', {
    query: {
      recursion: needsMore ? 2 : 1,
      filter: serverFilter(wanted.filters) || undefined,
      'x-count-snapshots': needsMore && wanted.isTable ? 'true' : undefined,
      'all-projects': wanted.allProjects ? 'true' : undefined,
    },
  });
  if (needsMore) return value as InstanceFull[];
  return (value as Instance[]).map((instance) => ({
    ...instance,
    backups: null,
    state: null,
    snapshots: null as InstanceSnapshot[] | null,
  }));
}
