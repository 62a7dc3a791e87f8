import type { NetworkTypeFacts } from '@incus/api/networks/network-types.js';
import type { NetworkTypeGuide } from '@incus/api/server/drivers.js';
import type { KeyTexts } from '@incus/api/values/key-text.js';
import type { OvsdbRemote } from '../ovsdb/ovsdb-connection.js';
import type { MeshAccess } from './config/mesh-spec.js';
import type { NetworkDriver, NetworkSpec } from './driver.js';
import type { StoredNetwork } from './ovn/stored-network.js';
import { type KeyRules } from '@incus/api/values/key-rules.js';
import type { Flow } from './other-firewalls/flow.js';

/** Everything that the daemon knows about a network type. `registry.ts` lists the types. */
export interface NetworkType extends NetworkTypeFacts {
  /** Heading of its keys in the manual. */
  readonly title: string;
  /** For the console. */
  readonly guide: NetworkTypeGuide;
  readonly capabilities: NetworkCapabilities;
  /** Its configuration keys for `GET /1.0/metadata/configuration`, without `user.*`. `NAME` stands for a name that the user chooses. */
  readonly keys: { readonly checks: KeyRules; readonly texts: KeyTexts };
  /** The host's interfaces that connect such a network to the outside. The daemon warns while one has no carrier. */
  externalInterfaces(config: Readonly<Record<string, string>>): string[];
  /** What must pass the other firewalls of a host. Doctor, health, plans and `network.manage_firewalls` go by it. */
  flows(network: NetworkSpec): Flow[];
  createDriver(context: NetworkDriverContext): NetworkDriver;
  /** A driver that leaves the host alone, for `--fake` and unit tests. Without one, the type is not available there. */
  createFakeDriver?(context: NetworkDriverContext): NetworkDriver;
}

/** What the daemon asks instead of comparing the name of a type. */
export interface NetworkCapabilities {
  /**
   * How the network appears on a host.
   * - `own`: as an interface with the name that `hostNameOf` gives. That name must be free, and a NIC may give it as `parent`.
   * - `parent`: it describes the interface in its key `parent`. A NIC inherits `parent`, `vlan`, `mtu` and `gvrp`.
   * - `none`: not at all. A NIC can only name it as `network`.
   */
  readonly hostInterface: 'own' | 'parent' | 'none';
  /** It takes its parent or VLAN for itself: no other network may use that, and it cannot change while the network is in use. */
  readonly exclusiveParent: boolean;
  /**
   * What routes its subnets.
   * - `host`: each member, so traffic passes the host's firewall and BGP announces the member.
   * - `uplink`: a router of its own on the network in its key `network`. It starts after that uplink.
   * - `external`: a gateway in `ipvN.gateway` that the daemon does not manage. The daemon has no leases.
   */
  readonly routedBy: 'host' | 'uplink' | 'external';
  /** Networks that are routed by an uplink may choose it. */
  readonly canBeUplink: boolean;
  /** It is one segment across all members, without VLANs, so the addresses of its NICs must be unique in the cluster. */
  readonly spansMembers: boolean;
  /** Projects with `features.networks` may have such networks. */
  readonly allowedInProjects: boolean;
  /**
   * The driver applies only committed state. Before the commit, `converge` checks a configuration and `admit` a NIC. After it, the
   * daemon calls `converge` again, or `reserve` and `release`.
   */
  readonly appliesAfterCommit: boolean;
  /** The database allocates the addresses of its NICs and members, as rows of `mesh_ports`. Each member applies all of them. */
  readonly portsInDatabase: boolean;
  /** ACL rules may name other ACLs, peers, `@internal` and `@external`, not only addresses and address sets. */
  readonly namedAclSubjects: boolean;
  /** Undefined if it has no forwards. */
  readonly forwards: ForwardCapabilities | undefined;
  readonly loadBalancers: boolean;
  readonly peering: boolean;
}

export interface ForwardCapabilities {
  /** Whether a forward belongs to the member that created it, or to the whole cluster. */
  readonly scope: 'member' | 'cluster';
  /** Ports may set `snat`. */
  readonly snat: boolean;
  /** One rule can forward a range of ports. Otherwise each port counts against the limit of rules. */
  readonly portRanges: boolean;
}

/** What the daemon gives to drivers. The functions return the current value. */
export interface NetworkDriverContext {
  /** The daemon's state directory. */
  readonly varDir: string;
  readonly logDir: string;
  /** A driver keeps the files of a network in a subdirectory with the network's name. */
  readonly networksDir: string;
  /** The path of `incus-sidecar`. */
  readonly sidecar: string;
  readonly verbose: boolean;
  readonly memberId: () => number;
  /** Seed for MAC addresses: the same on all members, and different between clusters. */
  readonly macSeed: () => string;
  /** The `network.hwaddr_pattern` that applies to a network, by its ID. */
  readonly macPattern: (network: number) => string | undefined;
  /** Reports a problem that does not stop the network. */
  readonly warn: (message: string) => void;
  readonly ovn: OvnAccess;
  readonly mesh: MeshAccess;
}

/** How a driver reaches OVN and Open vSwitch. */
export interface OvnAccess {
  readonly northbound: () => OvsdbRemote;
  readonly openVSwitch: () => OvsdbRemote;
  /** The Open vSwitch bridge that NICs are attached to. */
  readonly integrationBridge: () => string;
  /** The ID of the cluster, which marks its rows. */
  readonly owner: () => string;
  /** Reads a network from the cluster's database. Default: the arguments of each call stand in for it. */
  readonly stored?: (network: number) => StoredNetwork;
  /** Called when OVN's database may differ from the specs, usually because another program changed it. */
  readonly onForeignChange?: () => void;
}

/** Turns the keys of a family such as `tunnel` into patterns such as `tunnel.NAME.port`. */
export const keysBelow = <T>(family: string, table: Readonly<Record<string, T>>): Record<string, T> =>
  Object.fromEntries(Object.entries(table).map(([name, value]) => [`${family}.NAME.${name}`, value]));
