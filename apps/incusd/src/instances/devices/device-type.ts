import { Undo } from '@incus/base/undo.js';
import type { DeviceKind } from '@incus/api/devices/device-kinds.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import type { JudgedInstance } from '@incus/db/repositories/admission/judged.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import type { ContainerSpec, InstanceSpec, InstanceType, VmSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import type { Settings } from '../../core/config/settings.js';
import type { NicAttachments } from '../../networks/nics/nic-attachments.service.js';
import type { InstanceVolumes } from '../../storage/instance-volumes/instance-volumes.port.js';
import type { DependentSnapshots } from '../../storage/dependents/dependent-snapshots.js';
import type { HostPaths } from './host-paths.js';

/**
 * Everything that the daemon knows about one type of device. `registry.ts` lists the types.
 *
 * Each hook is optional. It gets the whole instance and selects its own devices, because a rule may compare several of them.
 * The hooks here need only the database, so `lxd-to-incus` can run them without a daemon. Those that act on a member are in
 * {@link DeviceHandler}.
 */
export interface DeviceType {
  /** The entries of `DEVICE_KINDS` that it implements. An instance with a kind that no type implements is refused with 501. */
  readonly kinds: Readonly<Record<InstanceType, readonly DeviceKind[]>>;
  /** Options that would have no effect. They are refused, so that nobody relies on them. */
  readonly unsupportedOptions?: Readonly<Record<InstanceType, OptionsByKind>>;
  /** Validates the devices of an instance or a profile against the database, after their options passed `libs/api`. @throws Fault */
  validate?(view: View, request: ValidationRequest): void;
  /** Checks against the host and other instances, after the project's restrictions and limits have passed. @throws Fault */
  admit?(view: View, request: AdmissionRequest): void;
  /** The devices that name something that is gone or has changed. A restore accepts and reports them. Without `paths`, the host is not asked. */
  outdated?(view: View, instance: JudgedInstance, paths?: HostPaths): OutdatedDevice[];
  /** Refuses a start while a different instance uses something that a device needs exclusively. @throws Fault */
  checkStart?(view: View, instance: InstanceRecord, activity: InstanceActivity): void;
  /** The volatile keys that its devices need and `config` lacks. They are stored with the instance. */
  missingVolatile?(devices: DevicesMap, config: ConfigMap, randomMac: () => string): ConfigMap;
  /** Whether `volatile.DEVICE.FIELD` is a key of this type that is no longer needed. @param device Undefined: it was removed. */
  isStaleVolatile?(field: string, device: ConfigMap | undefined): boolean;
  /** The volatile keys to store when the instance has stopped. An empty value removes a key. */
  keysAfterStop?(devices: DevicesMap): ConfigMap;
  /** Called once for each daemon. */
  handler?(member: MemberServices): DeviceHandler;
}

/** Reserves, renders, attaches and detaches the devices of one type on this member. Each hook is optional. */
export interface DeviceHandler {
  /**
   * Volatile keys that are valid for one run, such as the names of host interfaces.
   * @param running The instance before a live update, whose devices keep their values. Undefined for a start.
   */
  runKeys?(instance: InstanceRecord, running: InstanceRecord | undefined): Promise<ConfigMap>;
  /** The volatile keys to store when the instance has started. A start stores no run keys before that. */
  keysAfterStart?(instance: InstanceRecord): ConfigMap;
  /**
   * Reserves resources outside the database, before the instance or its change is committed.
   * @param before The instance before the change. The undo restores its reservations.
   */
  reserve?(instance: DeviceOwner, undo: Undo, before: DeviceOwner | undefined): Promise<void>;
  /** Repeats {@link reserve} for a committed instance, where there is nothing to undo. Runs before each start. */
  confirm?(instance: DeviceOwner): Promise<void>;
  /**
   * Adds its devices to a spec, for a start or a live update. The driver plugs and unplugs them.
   * @param applied For a live update: what the driver has now.
   * @throws Fault naming the device
   */
  renderContainer?(spec: ContainerSpec, instance: InstanceRecord, applied?: ContainerSpec): ContainerSpec | Promise<ContainerSpec>;
  renderVm?(spec: VmSpec, instance: InstanceRecord, applied?: VmSpec): VmSpec | Promise<VmSpec>;
  /**
   * Prepares content on the host, just before the driver gets the rendered spec.
   * @param running The instance before a live update. Undefined for a start.
   */
  prepareContainer?(spec: ContainerSpec, instance: InstanceRecord, running: InstanceRecord | undefined): Promise<void>;
  /** Adds what the configuration alone says, without looking at the host. For calls about an instance that already runs. */
  renderKnown?<Spec extends InstanceSpec>(spec: Spec, instance: InstanceRecord): Spec;
  /**
   * Connects devices to external systems, after the commit and before each start.
   * @param before The instance before the change, whose devices are attached already.
   */
  attach?(instance: DeviceOwner, before: DeviceOwner | undefined): Promise<void>;
  /** Looks up what the devices hold now. Call it before the change: afterwards, the objects that they name may be deleted. */
  held?(instance: InstanceRecord): Promise<HeldResources>;
}

/** What the devices of an instance hold. `kept` is the instance after a change: its resources stay. */
export interface HeldResources {
  /** The opposite of `reserve`. */
  release(kept?: DeviceOwner): Promise<void>;
  /** The opposite of `attach`. Call it after the commit. */
  detach(kept?: DeviceOwner): Promise<void>;
}

/** An instance that may not have a row yet. */
export type DeviceOwner = Pick<InstanceRecord, 'project' | 'name' | 'expandedConfig' | 'expandedDevices'>;

export type OptionsByKind = Readonly<Partial<Record<DeviceKind, readonly string[]>>>;

export interface ValidationRequest {
  readonly project: string;
  /** Undefined for a profile. */
  readonly instance: { readonly name: string; readonly type: InstanceType } | undefined;
  /** For an instance, with those of its profiles. */
  readonly devices: DevicesMap;
  /** The devices that the object or its source has already. Rules that were added later must not block them. */
  readonly existing: DevicesMap;
  /** The devices that this object itself has in the database. */
  readonly held: DevicesMap;
  /** The instance comes from a backup, a pool or a different server. */
  readonly isArriving: boolean;
}

export interface AdmissionRequest {
  /** Undefined for a new instance. */
  readonly before: InstanceRecord | undefined;
  readonly after: JudgedInstance;
  readonly paths: HostPaths;
  /** The instance is, or will be, on a different member: this host says nothing about it. */
  readonly isElsewhere: boolean;
  /** It comes from a snapshot, an export or a backup. */
  readonly isRestore: boolean;
  /** A client edits the instance itself. */
  readonly isEdit: boolean;
  /** Set when one transaction changes several instances: those of them that get a static address. */
  readonly together: readonly InstanceRecord[] | undefined;
}

export interface OutdatedDevice {
  readonly name: string;
  readonly reason: Error;
  /** Whether `checkDevicesAtStart` refuses the instance for it. */
  readonly blocksStart: boolean;
}

/** The state of the instances on this member, by ID. */
export interface InstanceActivity {
  isRunning(id: number): boolean;
  /** Also true during a start. */
  isActive(id: number): boolean;
}

/** The lower features that handlers may call. */
export interface MemberServices {
  readonly store: Store;
  readonly settings: Settings;
  readonly networks: NicAttachments;
  readonly volumes: InstanceVolumes;
  readonly dependents: Pick<DependentSnapshots, 'catchUp'>;
}
