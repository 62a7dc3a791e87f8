import { createHash } from 'node:crypto';

/** The name of an interface has at most 15 bytes. */
const hashed = (prefix: string, text: string): string => `${prefix}${createHash('sha256').update(text).digest('hex')}`.slice(0, 15);

/** The name of a network's interface and directory on a host. Projects choose the names of their networks without regard to each other. */
export const hostNameOf = ({ project = 'default', name }: { readonly project?: string; readonly name: string }): string =>
  project === 'default' ? name : hashed('mesh', `${project}/${name}`);

/** The VXLAN interface of a mesh network's bridge. */
export const tunnelNameOf = (bridge: string): string => hashed('mvx', bridge);
