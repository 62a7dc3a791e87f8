import type { Image } from '@incus/api/images/image.js';
import type { InstanceSource } from '@incus/api/instances/instance.js';
import type { StackLayout } from '@incus/api/server/stack.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { instanceNameError } from '@incus/api/values/names.js';
import type { YamlValue } from '../yaml-value.js';
import type { ComposeFiles } from '../load/files.js';
import type { Project } from '../load/project.js';

export interface KnownNetwork {
  readonly name: string;
  readonly type: string;
  readonly config: ConfigMap;
}

/** What the translation needs to know of the server. */
export interface ComposeServer {
  readonly project: string;
  readonly isClustered: boolean;
  /** Whether paths of the client are paths of the server. */
  readonly isLocal: boolean;
  /** Those of the default profile. */
  readonly profileDevices: DevicesMap;
  readonly networks: readonly KnownNetwork[];
  /** Pools whose volumes several members can mount at once. */
  readonly sharedPools: readonly string[];
  /** An imported one is taken instead of that of a registry. */
  readonly images?: readonly Image[];
  layoutOf(stack: string): Promise<StackLayout>;
  sourceOf(reference: string): Promise<InstanceSource>;
  /** Hexadecimal. */
  sha256(text: string): string;
}

/** A relative bind that is to become a volume. */
export interface Conversion {
  readonly path: string;
  /** Those of the server. */
  readonly files: ComposeFiles;
}

/** What all parts of the translation share. */
export interface Stack extends Pick<Project, 'name' | 'root' | 'inactiveServices'> {
  readonly directory: string;
  readonly conversion?: Conversion | undefined;
  readonly layout: StackLayout;
  readonly server: ComposeServer;
  readonly files: ComposeFiles;
}

export const servicesOf = ({ root }: Stack): ReadonlyMap<string, YamlValue> => root.get('services').entries();

const NAME_LENGTH_MAX = 63;

/** A name of up to 63 characters. The digest keeps longer ones apart. */
export const shortened = ({ server }: Stack, name: string): string =>
  name.length <= NAME_LENGTH_MAX ? name : `${name.slice(0, NAME_LENGTH_MAX - 7)}-${server.sha256(name).slice(0, 6)}`;

export function instanceName(stack: Stack, service: string): string {
  const prefixed = shortened(stack, `${stack.name}-${service}`.replace(/[^A-Za-z0-9-]/g, '-').replace(/^-+|-+$/g, ''));
  const shared = stack.layout.shared_network;
  if (shared === undefined) return stack.layout.own_networks ? prefixed : service;
  if (Object.hasOwn(shared.instances, service)) return shared.instances[service]!;
  return shared.taken.includes(service) || instanceNameError(service) !== undefined ? prefixed : service;
}

/** The service that Docker would run as a container of this name. */
export const serviceOfContainer = (stack: Stack, container: string): string | undefined =>
  [...servicesOf(stack)].find(([key, service]) => container === (service.get('container_name').text() || `${stack.name}-${key}-1`))?.[0];

const DEVICE_NAME_LENGTH_MAX = 48;

/** From the path, so that the order of the list does not matter. The digest tells `/a-b` from `/a/b`. */
export function deviceName({ server }: Stack, prefix: string, path: string): string {
  const name = `${prefix}${path.replace(/[^A-Za-z0-9]+/g, '-')}`;
  if (/^[A-Za-z0-9/]+$/.test(path) && name.length <= DEVICE_NAME_LENGTH_MAX) return name;
  return `${name.slice(0, DEVICE_NAME_LENGTH_MAX)}-${server.sha256(path).slice(0, 6)}`;
}
