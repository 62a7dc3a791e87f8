import type { InstanceTypeName } from '../instances/instance.js';
import type { ConfigMap, DevicesMap } from '../values/config-map.js';
import type { DeviceRules } from './device-config-keys.js';

/** A network managed by us, as far as a network card's options depend on it. */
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
  /** Project the networks are looked up in; for texts only. */
  readonly project: string;
  /** Kinds this daemon can attach. Any other that belongs to an instance is Fault `not-implemented`. */
  readonly supported: ReadonlySet<string>;
  /** Options this daemon would ignore, by kind: setting one is Fault `not-implemented`, so that nobody trusts in vain. */
  readonly unsupportedOptions?: Readonly<Partial<Record<string, readonly string[]>>>;
  /** Where device files of the host are; `/dev` by default. */
  readonly hostDevices?: string;
  readonly findNetwork: (name: string) => NetworkFacts | undefined;
  /** What is wrong with a list of access lists; without it they are not looked at. */
  readonly aclsError?: (list: string, network: NetworkFacts | undefined) => string | undefined;
  /** Whether a path of the host is a directory; without it paths are not looked at. */
  readonly isDirectory?: (path: string) => boolean;
  /**
   * Devices that exist already, with those of profiles. They keep names that new ones cannot have, and what stays as it is is not
   * judged by rules that came later: each can be mended by itself.
   */
  readonly existing?: Readonly<DevicesMap>;
  /** Devices that this very instance or profile has in the database: the values of their options are not judged again. */
  readonly stored?: Readonly<DevicesMap>;
  /**
   * The devices come from a backup or a different server, which may be older. They are not trusted, and are spared only the rules
   * without security effect: for a slash in a name, an address that reaches nothing, and a volume without a path.
   */
  readonly isArriving?: boolean;
}

/** One device, with what its checks need to know about the others. */
export interface Subject {
  /** The options of its kind. */
  readonly rules: DeviceRules;
  readonly name: string;
  readonly device: Readonly<ConfigMap>;
  /** How often each name occurs among the NICs of the set it is checked as part of, and each path among the own disks. */
  readonly nicNames: ReadonlyMap<string, number>;
  readonly diskPaths: ReadonlyMap<string, number>;
  readonly own: Readonly<DevicesMap>;
  /** With those of profiles. */
  readonly all: Readonly<DevicesMap>;
}

/** @returns What is wrong with a device, or undefined. */
export type DeviceCheck = (subject: Subject, context: DeviceContext) => string | undefined;
