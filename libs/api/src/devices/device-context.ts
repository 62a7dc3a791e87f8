import type { InstanceTypeName } from '../instances/instance.js';
import type { ConfigMap, DevicesMap } from '../values/config-map.js';
import type { DeviceRules } from './device-config-keys.js';

/** The parts of a managed network that the validation of a NIC depends on. */
export interface NetworkFacts {
  readonly name: string;
  readonly type: string;
  /** `Created` when it can be used. */
  readonly status: string;
  readonly config: Readonly<ConfigMap>;
}

export interface DeviceContext {
  /** Empty for a profile, where kinds of every instance type are allowed and nothing has to be supported. */
  readonly instanceType: InstanceTypeName;
  /** The project in which networks are looked up; for error messages only. */
  readonly project: string;
  /** Kinds this daemon can attach. Any other that belongs to an instance is Fault `not-implemented`. */
  readonly supported: ReadonlySet<string>;
  /** Options that this daemon would ignore, by kind. Setting one is Fault `not-implemented`, so that nobody relies on it. */
  readonly unsupportedOptions?: Readonly<Partial<Record<string, readonly string[]>>>;
  /** Where device files of the host are; `/dev` by default. */
  readonly hostDevices?: string;
  readonly findNetwork: (name: string) => NetworkFacts | undefined;
  /** Validates a list of ACL names. If undefined, ACLs are not checked. */
  readonly aclsError?: (list: string, network: NetworkFacts | undefined) => string | undefined;
  /** Whether a path of the host is a directory; without it paths are not looked at. */
  readonly isDirectory?: (path: string) => boolean;
  /**
   * The devices that exist already, with those of profiles. They may keep names that new devices cannot have. Rules that were added later
   * skip unchanged devices, so each device can be corrected separately.
   */
  readonly existing?: Readonly<DevicesMap>;
  /** The devices that this instance or profile itself has in the database. Their option values are not validated again. */
  readonly stored?: Readonly<DevicesMap>;
  /**
   * The devices come from a backup or a different server, which may be older. They are not trusted, and are spared only the rules
   * without security effect: for a slash in a name, an address that reaches nothing, and a volume without a path.
   */
  readonly isArriving?: boolean;
  /**
   * Devices that may name a network or an ACL that is gone, or have an address that their network no longer offers: those of a snapshot
   * or a backup, and those that an edit leaves as they are. All other rules apply to them.
   */
  readonly outdated?: Readonly<DevicesMap>;
}

/** One device, with what its checks need to know about the others. */
export interface Subject {
  /** The options of its kind. */
  readonly rules: DeviceRules;
  readonly name: string;
  readonly device: Readonly<ConfigMap>;
  /** See {@link DeviceContext.outdated}. */
  readonly mayBeOutdated: boolean;
  /** How often each name occurs among the NICs of the set it is checked as part of, and each path among the own disks. */
  readonly nicNames: ReadonlyMap<string, number>;
  readonly diskPaths: ReadonlyMap<string, number>;
  readonly own: Readonly<DevicesMap>;
  /** With those of profiles. */
  readonly all: Readonly<DevicesMap>;
}

/** @returns What is wrong with a device, or undefined. */
export type DeviceCheck = (subject: Subject, context: DeviceContext) => string | undefined;
