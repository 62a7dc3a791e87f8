/** `GET /1.0/instances/NAME/x-egress`. The list is changed through the key `egress.allow`. */
export const EGRESS_EXTENSION = 'x_egress';

const REFUSALS = {
  'not-allowed': 'Not on the list',
  'no-name': 'No valid host name',
  unresolved: 'Has no IPv4 address',
  private: 'Resolves to a private address',
  acl: 'Closed by the network or an ACL',
  limit: 'Too many connections',
  address: 'Direct address',
} as const;

/** Programs that were compiled against release 0.4.0 know only the reasons above, so these are listed apart. */
const FAILURES = {
  'dns-failed': 'The DNS servers failed or did not answer',
  'server-refused': 'The server refused the connection',
  unreachable: 'The server did not answer',
  'no-instance': 'No such instance on this network',
} as const;

export const EGRESS_REASONS = { ...REFUSALS, ...FAILURES } as const;

export type EgressReason = keyof typeof REFUSALS;
export type EgressCause = keyof typeof EGRESS_REASONS;

/** A request that was refused, or has failed. */
export interface EgressEntry {
  /** A host name or an address. The guest chose it. */
  readonly destination: string;
  readonly protocol: 'dns' | 'tcp' | 'udp' | 'other';
  /** 0 unless the protocol is TCP or UDP. */
  readonly port: number;
  readonly reason: EgressCause;
  /** Of lookups or connections. For a direct address, of packets. */
  readonly count: number;
  readonly last_at: string;
}

export interface EgressRefusal extends EgressEntry {
  readonly reason: EgressReason;
}

export interface InstanceEgress {
  /** The instance, a profile or the project has a list. */
  readonly limited: boolean;
  /** As `NAME:PORT`: what both its own list and that of its project allow. */
  readonly allowed: readonly string[];
  /** Entries of its own list that the project's list does not cover. */
  readonly beyond_project: readonly string[];
  /** Why the list does not work as it should now. Empty if it does. */
  readonly error: string;
  /** Since the last start on this member, the latest first. A stopped instance keeps them. */
  readonly refused: readonly EgressRefusal[];
  /** The same for allowed requests that have failed outside the gateway. Absent if there are none. */
  readonly failed?: readonly EgressEntry[];
  /** Those that `refused` does not list: to neighbours, by IPv6, with a false MAC address or above `limits.egress`. */
  readonly dropped_packets: number;
}

/** `x_egress` in the metadata of an ended operation: what the list of a deleted instance has refused. */
export interface PastEgress {
  readonly instance: string;
  /** The latest first. */
  readonly refused: readonly EgressRefusal[];
  readonly failed?: readonly EgressEntry[];
}

type EgressLists = Pick<InstanceEgress, 'refused' | 'failed'>;

export function egressListsOf(entries: readonly EgressEntry[]): EgressLists {
  const isRefusal = (entry: EgressEntry): entry is EgressRefusal => entry.reason in REFUSALS;
  const failed = entries.filter((entry) => !isRefusal(entry));
  return { refused: entries.filter(isRefusal), ...(failed.length > 0 && { failed }) };
}

/** The latest first. */
export const egressEntriesOf = ({ refused, failed = [] }: EgressLists): EgressEntry[] =>
  [...refused, ...failed].sort((a, b) => b.last_at.localeCompare(a.last_at));

export const pastEgressIn = (metadata: Readonly<Record<string, unknown>> | null): PastEgress | undefined =>
  metadata?.['x_egress'] as PastEgress | undefined;

/** As `443/tcp`. */
export const refusedService = ({ protocol, port }: EgressEntry): string => (port === 0 ? protocol : `${port}/${protocol}`);
