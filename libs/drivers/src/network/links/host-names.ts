import { createHash } from 'node:crypto';

/** The name of an interface has at most 15 bytes. */
const hashed = (prefix: string, text: string): string => `${prefix}${createHash('sha256').update(text).digest('hex')}`.slice(0, 15);

export const PROJECT_PREFIX = 'mesh';

/** Whether {@link hostNameOf} gives such names to the networks of projects. */
export const isProjectBridge = (name: string): boolean => /^mesh[0-9a-f]{11}$/.test(name);

/** The name of a network's interface and directory on a host. Projects choose the names of their networks without regard to each other. */
export const hostNameOf = ({ project = 'default', name }: { readonly project?: string; readonly name: string }): string =>
  project === 'default' ? name : hashed(PROJECT_PREFIX, `${project}/${name}`);

/** The VXLAN interface of a mesh network's bridge. */
export const tunnelNameOf = (bridge: string): string => hashed('mvx', bridge);

/** A WireGuard interface of mesh networks. wireguard-go needs a name that is unique across network namespaces. */
export const wireguardNameOf = (publicKey: string, port: number): string =>
  `${hashed('mwg', publicKey).slice(0, 11)}${port.toString(16).padStart(4, '0')}`;

export const isWireguardName = (name: string): boolean => /^mwg[0-9a-f]{12}$/.test(name);

export const sharesWireguardPort = (one: string, other: string): boolean => one.slice(11) === other.slice(11);
