import { isRootDisk } from '@incus/api/devices/devices.js';
import type { InstanceSource, InstancesPost } from '@incus/api/instances/instance.js';
import { EGRESS_KEY } from '@incus/api/instances/egress-config.js';
import { LIFETIME_KEYS } from '@incus/api/instances/lifetime.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { formatRoutes, ROUTES_KEY } from '@incus/api/ingress/route-config.js';
import { parseTypedRoute } from '@incus/client/typed-route.js';
import { assignments, flag, incus, projectFlag, withInput, withoutEmpty } from '../../../text/commands.js';
import { isoNameOf } from '../../../text/format.js';
import { choiceOf, connected } from '../../../editor/hardware/network-choice.js';
import { FIRMWARE, type Firmware } from '../firmware.js';

/** An image on this server or in the catalog. */
export interface ImageChoice {
  /** How the command line names it. */
  readonly reference: string;
  readonly source: Partial<InstanceSource>;
  readonly title: string;
  readonly detail: string;
  readonly type: string;
  readonly size: number;
  readonly isLocal: boolean;
  /** False if the image is known to ignore cloud-init keys. */
  readonly hasCloudInit: boolean;
}

export interface Iso {
  readonly pool: string;
  readonly name: string;
  readonly location: string;
}

/** The state of the form. Empty fields leave the choice to the profiles or the server. */
export interface Draft {
  readonly name: string;
  readonly origin: 'container' | 'vm' | 'iso' | 'disk';
  readonly image: ImageChoice | undefined;
  /** An ISO or a disk to upload. */
  readonly file: Pick<File, 'name'> | undefined;
  /** An ISO volume that is already in a pool. */
  readonly iso: Iso | undefined;
  /** Of a VM from an ISO or a disk: it gets a TPM, and the hardware that Windows expects. */
  readonly isWindows: boolean;
  /** The VirtIO drivers for the setup of Windows: a volume, or a file to upload. */
  readonly drivers: Iso | undefined;
  readonly driversFile: Pick<File, 'name'> | undefined;
  readonly firmware: Firmware | undefined;
  readonly cpus: string;
  readonly memory: string;
  readonly processes: string;
  readonly diskSize: string;
  readonly pool: string;
  /** As in `network-choice.ts`. */
  readonly network: string;
  readonly route: string;
  readonly lifetime: string;
  /** `delete` or `stop`. */
  readonly lifetimeAction: string;
  /** The allow list of outgoing traffic. */
  readonly egress: string;
  readonly profiles: readonly string[];
  readonly sshKey: string;
  readonly userData: string;
  /** A member, or `@GROUP`. */
  readonly target: string;
  readonly start: boolean;
}

export const EMPTY_DRAFT: Draft = {
  name: '',
  origin: 'container',
  image: undefined,
  file: undefined,
  iso: undefined,
  isWindows: false,
  drivers: undefined,
  driversFile: undefined,
  firmware: undefined,
  cpus: '',
  memory: '',
  processes: '',
  diskSize: '',
  pool: '',
  network: '',
  route: '',
  lifetime: '',
  lifetimeAction: '',
  egress: '',
  profiles: ['default'],
  sshKey: '',
  userData: '',
  target: '',
  start: true,
};

/** The least that Windows 11 accepts. */
export const WINDOWS_SIZES = { cpus: '2', memory: '4GiB', diskSize: '64GiB' } as const;

/** The member that has its ISOs, if they are on one. */
export const memberOfIsos = ({ origin, iso, drivers }: Draft): string => (origin === 'iso' && (iso?.location || drivers?.location)) || '';

/** The ISOs that have yet to be uploaded. */
export const isoFilesOf = ({ origin, file, driversFile }: Draft): Pick<File, 'name'>[] =>
  origin === 'iso' ? [file, driversFile].filter((one) => one !== undefined) : [];

export const rootOf = (devices: DevicesMap): [string, ConfigMap] | undefined =>
  Object.entries(devices).find(([, device]) => isRootDisk(device));

export const nicOf = (devices: DevicesMap): [string, ConfigMap] | undefined =>
  Object.entries(devices).find(([, { type }]) => type === 'nic');

/** @param inherited The devices of the chosen profiles. */
export const poolOf = (draft: Draft, inherited: DevicesMap): string => draft.pool || (rootOf(inherited)?.[1]['pool'] ?? '');

function devicesOf(draft: Draft, inherited: DevicesMap): DevicesMap {
  const [rootName, root] = rootOf(inherited) ?? ['root', { type: 'disk', path: '/' }];
  const ownRoot = withoutEmpty({ pool: draft.pool, size: draft.diskSize });
  const [nicName, nic] = nicOf(inherited) ?? ['eth0', { name: 'eth0' } as ConfigMap];
  const discOf = (file: Draft['file'], volume: Iso | undefined): ConfigMap | undefined => {
    const iso = file ? { pool: poolOf(draft, inherited), name: isoNameOf(file.name) } : volume;
    // The setup of Windows has no driver for the usual bus.
    return draft.origin === 'iso' && iso
      ? { type: 'disk', pool: iso.pool, source: iso.name, ...(draft.isWindows && { 'io.bus': 'usb' }) }
      : undefined;
  };
  const [installer, drivers] = [discOf(draft.file, draft.iso), discOf(draft.driversFile, draft.drivers)];
  const hasTpm = Object.values(inherited).some(({ type }) => type === 'tpm');
  return {
    ...(Object.keys(ownRoot).length > 0 && { [rootName]: { ...root, ...ownRoot } }),
    ...(draft.network !== '' &&
      draft.network !== choiceOf(nic) && { [nicName]: connected(withoutEmpty({ type: 'nic', name: nic['name'] }), draft.network) }),
    ...(installer && { installer: { ...installer, 'boot.priority': '10' } }),
    ...(drivers && { drivers }),
    ...(draft.isWindows && { agent: { type: 'disk', source: 'agent:config' }, ...(!hasTpm && { vtpm: { type: 'tpm' } }) }),
  };
}

/** The server judges any text that is not a single route. */
function routesValueOf(text: string): string {
  const route = parseTypedRoute(text);
  return typeof route === 'string' ? text.trim() : formatRoutes([route]);
}

function configOf(draft: Draft): ConfigMap {
  const { origin, route, cpus, memory, processes, sshKey, userData, isWindows, firmware } = draft;
  const keys = sshKey
    .split('\n')
    .map((line) => line.trim())
    .filter(Boolean);
  const common = {
    'limits.cpu': cpus.trim(),
    'limits.memory': memory,
    'limits.processes': origin === 'container' ? processes.trim() : '',
    [ROUTES_KEY]: routesValueOf(route),
    [LIFETIME_KEYS.duration]: draft.lifetime.trim(),
    [LIFETIME_KEYS.wantedAction]: draft.lifetimeAction,
    [EGRESS_KEY]: draft.egress.trim(),
    ...(isWindows && { 'image.os': 'Windows' }),
    ...(firmware && FIRMWARE[firmware].keys),
  };
  if (origin === 'iso') return withoutEmpty(common);
  return withoutEmpty({
    ...common,
    'cloud-init.user-data': userData.trim() && userData,
    // Vendor data, so that the user's own document stays as it was typed. JSON is YAML.
    'cloud-init.vendor-data': keys.length > 0 ? `#cloud-config\nssh_authorized_keys: ${JSON.stringify(keys)}\n` : '',
  });
}

/** What the instance will not get from its profiles because of the form, such as `security.acls of eth0`. */
export function overriddenBy(draft: Draft, inherited: { readonly config: ConfigMap; readonly devices: DevicesMap }): string[] {
  const [name = '', nic = {}] = nicOf(inherited.devices) ?? [];
  const isReplaced = Object.hasOwn(devicesOf(draft, inherited.devices), name);
  const options = isReplaced ? Object.keys(nic).filter((option) => !['type', 'name', 'network', 'nictype', 'parent'].includes(option)) : [];
  const keys = Object.keys(configOf(draft)).filter((key) => key.startsWith('cloud-init.'));
  return [
    ...options.map((option) => `${option} of ${name}`),
    ...(draft.egress.trim() !== '' && inherited.config[EGRESS_KEY] ? [EGRESS_KEY] : []),
    ...keys.flatMap((key) => [key, key.replace('cloud-init.', 'user.')]).filter((key) => inherited.config[key]),
  ];
}

/** @throws Error for what must not be sent */
export function checkDraft({ sshKey, origin }: Draft): void {
  if (origin !== 'iso' && sshKey.includes('PRIVATE KEY'))
    throw new Error('That is a private SSH key. Paste the public one, from the file that ends in .pub');
}

export type NewInstance = Partial<Omit<InstancesPost, 'source'>> & { readonly source: Partial<InstanceSource> };

/** The request. For a disk that has yet to be uploaded, the source is `none`. */
export const requestOf = (draft: Draft, inherited: DevicesMap): NewInstance => ({
  name: draft.name.trim(),
  type: draft.origin === 'container' ? 'container' : 'virtual-machine',
  source: draft.image ? { type: 'image', ...draft.image.source } : { type: 'none' },
  profiles: [...draft.profiles],
  config: configOf(draft),
  devices: devicesOf(draft, inherited),
});

/** @param target Also the member that the console chose for an upload. */
export function commandsOf(draft: Draft, inherited: DevicesMap, project: string, target: string): string[] {
  const { name, config = {}, devices = {} } = requestOf(draft, inherited);
  const { origin, file, profiles } = draft;
  const uploaded = file && isoNameOf(file.name);
  const common = [projectFlag(project), flag('target', target)];
  const uploads = [
    ...isoFilesOf(draft).map((iso) =>
      incus('storage', 'volume', 'import', poolOf(draft, inherited), iso.name, isoNameOf(iso.name), '--type=iso', common),
    ),
    ...(origin === 'disk' && file ? [incus('image', 'import', file.name, flag('alias', uploaded), projectFlag(project))] : []),
  ];
  const create = incus(
    draft.start ? 'launch' : 'create',
    origin === 'iso' ? '--empty' : (draft.image?.reference ?? uploaded ?? 'IMAGE'),
    name || undefined,
    origin !== 'container' && '--vm',
    profiles.length === 0 ? '--no-profiles' : profiles.join() !== 'default' && profiles.map((profile) => flag('profile', profile)),
    assignments(config).flatMap((entry) => ['-c', entry]),
    common,
  );
  const lines = Object.entries(devices).map(([device, options]) => `  ${JSON.stringify(device)}: ${JSON.stringify(options)}`);
  return [...uploads, lines.length === 0 ? create : withInput(create, ['devices:', ...lines].join('\n'))];
}
