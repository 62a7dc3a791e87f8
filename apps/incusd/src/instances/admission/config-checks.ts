import { Inject, Injectable } from '@nestjs/common';
import { invalid, messageOf, notImplemented } from '@incus/base/fault.js';
import type { DeviceContext, NetworkFacts } from '@incus/api/devices/device-context.js';
import { supportedKinds, unsupportedOptions, validateByType } from '../devices/device-rules.js';
import { withErrorPrefix } from '../devices/validation-errors.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { validateDevices } from '@incus/api/devices/device-config.js';
import { keysOfType, validateInstanceConfig, yamlDocuments } from '@incus/api/instances/instance-config.js';
import { sharedNetworkError } from '@incus/api/instances/oci-network.js';
import { attachedNics } from '../devices/nic/nic-selectors.js';
import { changedValues } from '@incus/api/values/stored-values.js';
import { readDocument, SHORT_DOCUMENT_MAX } from '@incus/drivers/documents/read-document.js';
import { READERS } from '@incus/drivers/documents/readers.js';
import { rawRules, rulesError } from '@incus/drivers/host/kernel/apparmor.js';
import { canCheckRawConfig } from '@incus/drivers/instance/capabilities/raw-config.js';
import type { InstanceType } from '@incus/drivers/instance/spec/instance-spec.js';
import { initialVariables } from '@incus/drivers/instance/uefi/initial-variables.js';
import { networkFacts } from '../../networks/nics/network-facts.js';
import { effectiveProject } from '@incus/db/repositories/projects/projects.repository.js';
import { requireReplicationKnown } from '@incus/db/repositories/admission/replication-rules.js';
import { namedAcls } from '../../networks/rules/named-acls.js';
import { Settings } from '../../core/config/settings.js';
import { DriverFactsService } from '../drivers/driver-facts.service.js';
import { type InstanceDrivers, InstanceDriversOf } from '../drivers/instance-drivers.port.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { checkStartScriptlet } from './start-scriptlet-check.js';
import { StoreOf } from '../../core/store.port.js';
import { requireUsableMemory } from '@incus/api/instances/usable-sizes.js';
import type { Tables } from '@incus/db/store/rehearsal.js';
import type { HostPaths } from '../devices/host-paths.js';
import { ROUTES_KEY } from '@incus/api/ingress/route-config.js';
import { ROUTE_HELP, routeKeysError } from '@incus/api/ingress/route-rules.js';
import { because } from '@incus/base/refusal.js';

/** Instance keys that would have no effect. They are refused, because they promise a protection or a permission. */
const UNSUPPORTED_KEYS: readonly RegExp[] = [/^security\.sev/, /^migration\.incremental\./];
/** The hardware that some of these keys need, for the error message. */
const HARDWARE_OF_KEYS: readonly (readonly [pattern: RegExp, needed: string])[] = [[/^security\.sev/, 'an AMD CPU with SEV']];
/** Values that leave an unsupported key switched off. */
const HARMLESS = new Set(['', 'false', '0', 'no', 'off', 'auto']);

interface Parts {
  readonly config: ConfigMap;
  readonly devices: DevicesMap;
}

/** The configuration of an instance, without and with its profiles. */
interface Layers {
  readonly name: string;
  readonly own: Parts;
  readonly expanded: Parts;
}

/** Values that an earlier version may have accepted, and that the stricter rules of this one must not block. */
export interface Known {
  /** Stored values of the object or of its source. They are not validated again. */
  readonly config?: ConfigMap;
  /** Devices of the object or of its source. They may keep their names, their number and mistakes without security effect. */
  readonly devices?: DevicesMap;
  /** The devices that the object has now. Their options are not validated again, and their external routes do not count as taken. */
  readonly held?: DevicesMap;
  /** The instance of a different member that it is a copy of. */
  readonly source?: { readonly project: string; readonly expandedConfig: ConfigMap };
  /** See {@link DeviceContext.outdated}. */
  readonly outdated?: DevicesMap;
  /** Without it, the paths of disks are not looked at. */
  readonly paths?: HostPaths;
  /** The devices are unchanged, so they are not validated. */
  readonly hasSameDevices?: boolean;
  /**
   * It comes from a backup, a pool or a different server, and is not trusted. Only rules without security effect are skipped:
   * the syntax of cloud-init documents, which only the guest reads, and those named by {@link DeviceContext.isArriving}.
   */
  readonly isArriving?: boolean;
}

/** Validates the keys and devices of instances and profiles. `admit` adds what a project allows and what other instances use. */
@Injectable()
export class ConfigChecks {
  constructor(
    @StoreOf private readonly store: Tables,
    @InstanceDriversOf private readonly drivers: InstanceDrivers,
    @Settings private readonly settings: Settings,
    @Inject(DriverFactsService) private readonly driverFacts: DriverFactsService,
    @PeersOf private readonly peers: Peers,
  ) {}

  on(rehearsal: Tables): ConfigChecks {
    return new ConfigChecks(rehearsal, this.drivers, this.settings, this.driverFacts, this.peers);
  }

  /** Checks that this member can run instances of a type. @throws Fault `invalid` */
  runnable(type: InstanceType): Promise<void> {
    return this.driverFacts.requireType(type);
  }

  /** @throws Fault */
  profile(parts: Parts, project: string, { config: stored = {}, devices: existing = {}, held = {}, paths }: Known = {}): void {
    validateInstanceConfig('', parts.config, { isExpanded: false, yamlError, stored });
    refuseRoutes(parts.config);
    refuseUnsupported(changedValues(parts.config, stored));
    requireUsableMemory('', parts.config, stored);
    this.store.readNow((view) => requireReplicationKnown(view, stored, parts.config));
    validateDevices(parts.devices, undefined, { ...this.context('', project, paths), existing, stored: held });
    const request = { project, instance: undefined, devices: parts.devices, existing, held, isArriving: false };
    this.store.readNow((view) => validateByType(view, request));
  }

  /** @throws Fault */
  instance(type: InstanceType, given: Layers, project: string, known: Known = {}): void {
    checkConfig(type, given, known);
    this.devices(type, given, project, known);
  }

  /** For a snapshot that arrives with its instance. Its restore checks it against the networks and volumes of that time. @throws Fault */
  snapshot(type: InstanceType, given: Layers, project: string): void {
    checkConfig(type, given, { isArriving: true });
    const { own, expanded } = given;
    validateDevices(own.devices, expanded.devices, { ...this.context(type, project), outdated: expanded.devices, isArriving: true });
  }

  /** Like {@link instance}, but the error begins with "Invalid config" or "Invalid devices", as in Incus for an edit. @throws Fault */
  change(type: InstanceType, given: Layers, project: string, known: Known): void {
    withErrorPrefix('Invalid config', () => checkConfig(type, given, known));
    this.store.readNow((view) => requireReplicationKnown(view, known.config, given.own.config));
    withErrorPrefix('Invalid devices', () => this.devices(type, given, project, known));
  }

  private devices(type: InstanceType, given: Layers, project: string, known: Known): void {
    const { devices: existing = {}, held = {}, outdated = {}, hasSameDevices, isArriving = false } = known;
    if (hasSameDevices === true) return;
    const context = { ...this.context(type, project, known.paths), existing, stored: held, outdated, isArriving };
    validateDevices(given.own.devices, given.expanded.devices, context);
    const request = { project, instance: { name: given.name, type }, devices: given.expanded.devices, existing, held, isArriving };
    this.store.readNow((view) => validateByType(view, request));
  }

  /** Every member has to know the keys and device options that are new in `parts`. @throws Fault `invalid` */
  knownToMembers(parts: Parts & { readonly type?: string }, { config = {}, devices = {} }: Pick<Known, 'config' | 'devices'> = {}): void {
    this.peers.gate.requireSettings(config, parts.config, { before: devices, after: parts.devices, type: parts.type });
  }

  /** Keys that other members must know, and the slow checks: long YAML documents, and raw keys that need a program. @throws Fault `invalid` */
  async raw(parts: Parts, known: Pick<Known, 'config' | 'devices' | 'isArriving'> = {}): Promise<void> {
    this.knownToMembers(parts, known);
    const config = changedValues(parts.config, known.config);
    for (const { key, text } of known.isArriving === true ? [] : yamlDocuments(config)) {
      const problem = text.length > SHORT_DOCUMENT_MAX ? await readDocument('yamlError', text) : undefined;
      if (problem !== undefined) throw invalid(problem, { key });
    }
    checkStartScriptlet(config);
    initialVariables(config);
    const objection = await rulesError(rawRules(config));
    if (objection !== undefined) throw invalid(`Invalid raw.apparmor: ${objection}`, { key: 'raw.apparmor' });
    const text = config['raw.lxc'] ?? '';
    const driver = this.drivers.get('container');
    if (text === '' || driver === undefined || !canCheckRawConfig(driver)) return;
    const error = await driver.rawConfigError(text);
    if (error !== undefined) throw invalid(error);
  }

  private context(instanceType: DeviceContext['instanceType'], project: string, paths?: HostPaths): DeviceContext {
    return {
      instanceType,
      project: 'default',
      // Profiles may hold devices of both types, and nothing in them has to be supported.
      supported: supportedKinds(instanceType || 'container'),
      unsupportedOptions: unsupportedOptions(instanceType || 'container'),
      hostDevices: this.settings.paths.hostDevices,
      findNetwork: (name) => this.network(project, name),
      aclsError: (list, network) => this.aclsError(project, list, network?.type),
      isDirectory: (path) => paths?.isDirectory(path) ?? true,
    };
  }

  /** ACLs belong to the project whose networks the instance's project uses. */
  private aclsError(project: string, list: string, type?: string): string | undefined {
    try {
      this.store.readNow((view) => namedAcls(view, effectiveProject(view, project, 'networks'), list, type));
      return undefined;
    } catch (error) {
      return messageOf(error);
    }
  }

  private network(project: string, name: string): NetworkFacts | undefined {
    return this.store.readNow((view) => networkFacts(view, project, name));
  }
}

function checkConfig(type: InstanceType, given: Layers, { config: stored = {}, isArriving }: Known): void {
  validateInstanceConfig(type, given.own.config, { isExpanded: false, stored, ...(isArriving === true ? {} : { yamlError }) });
  // Documents of profiles were checked when they were written.
  validateInstanceConfig(type, given.expanded.config, { isExpanded: true, stored });
  const networkError = sharedNetworkError(keysOfType(type, given.expanded.config), attachedNics(given.expanded.devices)[0]?.[0]);
  if (networkError !== undefined) throw invalid(networkError);
  refuseUnsupported(keysOfType(type, changedValues(given.expanded.config, stored)));
  if (isArriving === true) return;
  requireUsableMemory(type, keysOfType(type, given.expanded.config), stored);
  const routeError = routeKeysError(given.own.config, stored, 'instance');
  if (routeError !== undefined) throw invalid(routeError, ROUTE_HELP);
}

function refuseUnsupported(config: ConfigMap): void {
  for (const [key, value] of Object.entries(config))
    if (!HARMLESS.has(value) && !isSupportedKey(key)) throw notImplemented(`configuration key "${key}"${needs(key)}`);
}

function needs(key: string): string {
  const [, needed] = HARDWARE_OF_KEYS.find(([pattern]) => pattern.test(key)) ?? [];
  return needed === undefined ? '' : `, which needs ${needed}`;
}

/** Whether a known key has an effect. */
export const isSupportedKey = (key: string): boolean => !UNSUPPORTED_KEYS.some((pattern) => pattern.test(key));

/** Long documents are parsed by {@link ConfigChecks.raw}, outside the main thread. */
const yamlError = (text: string): string | undefined => (text.length > SHORT_DOCUMENT_MAX ? undefined : READERS.yamlError(text));

/** Every copy of an instance would take the routes of its profiles. */
function refuseRoutes(profile: ConfigMap): void {
  if (!Object.entries(profile).some(([key, value]) => key.startsWith(ROUTES_KEY) && value !== '')) return;
  throw invalid(
    `A profile cannot have ${ROUTES_KEY}`,
    because('invalid-value', `config.${ROUTES_KEY}`, { label: 'Add the route to each instance', command: 'incus route add INSTANCE HOST' }),
  );
}
