import { EGRESS_REASONS, type EgressEntry, egressEntriesOf, refusedService } from '@incus/api/instances/egress.js';
import { quote } from '@incus/api/values/go-text.js';
import { Instances } from '@incus/client/resources/instances.js';
import { command } from '../../cli/command.js';
import { formatFlag } from '../../cli/flags.js';
import { localDate } from '../../output/dates.js';
import { checkListFormat, printListing } from '../../output/render.js';
import { printErrorLine, printLine } from '../../output/stdio.js';

const HEADER = ['REFUSED', 'PORT', 'REASON', 'COUNT', 'LAST'];

const rowOf = (refusal: EgressEntry): string[] => [
  refusal.destination,
  refusedService(refusal),
  EGRESS_REASONS[refusal.reason] ?? refusal.reason,
  String(refusal.count),
  localDate(refusal.last_at),
];

export const egress = command({
  name: 'egress',
  usage: '[<remote>:]<instance>',
  short: 'Show which names an instance may reach, and what was refused',
  long: `Show which names an instance may reach, and what was refused

The list is the key egress.allow of the instance, a profile or the project.`,
  arity: [1, 1],
  flags: { format: formatFlag() },
  check: (flags) => checkListFormat(flags.format),
  async run({ cli, args, flags }) {
    const { client, name } = await cli.resource(args[0] ?? '');
    const state = await new Instances(client).egress(name);
    const entries = egressEntriesOf(state);
    if (state.error !== '') printErrorLine(`Warning: ${state.error}`);
    if (flags.format === 'table') {
      if (!state.limited) return printLine(`Instance ${quote(name)} has no egress list. To limit it, set egress.allow`);
      if (state.deleted_at !== undefined) printLine(`Instance ${quote(name)} was deleted at ${localDate(state.deleted_at)}`);
      else printLine(`Allowed: ${state.allowed.join(', ') || 'nothing'}`);
      if (state.beyond_project.length > 0) printLine(`Beyond the project's list: ${state.beyond_project.join(', ')}`);
      if (state.dropped_packets > 0) printLine(`Dropped packets to neighbours or by IPv6: ${state.dropped_packets}`);
      if (entries.length === 0) return printLine('No name or address was refused');
    }
    printListing(flags.format, { header: HEADER, rows: entries.map(rowOf), raw: state, type: 'InstanceEgress' });
  },
});
