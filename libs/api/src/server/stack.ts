/** `/1.0/x-stacks`: the services, volumes and networks of one Compose file. See `docs/instances/stacks.md`. */

export const STACKS_EXTENSION = 'x_stacks';
/** A stack is the set of this prefix and its name. */
export const STACK_SET_PREFIX = 'compose.';
/** The key of an instance that names its service. */
export const SERVICE_KEY = 'user.compose.service';

/** `GET /1.0/x-stack-layouts/NAME`: how the file of a stack is translated. */
export interface StackLayout {
  /** Instances are named `STACK-SERVICE`, on networks of the stack. Otherwise they are named as their services, on that of the default profile. */
  readonly own_networks: boolean;
  /** Why not, and the way out. */
  readonly reason: string;
}

/** At most 15 characters, since it names an interface. Projects that share their networks get different names. */
export function stackNetworkName(project: string, stack: string, network: string): string {
  // FNV-1a, which a browser can compute too.
  let hash = 0xcbf29ce484222325n;
  for (const character of JSON.stringify([project, stack, network]))
    hash = BigInt.asUintN(64, (hash ^ BigInt(character.codePointAt(0) ?? 0)) * 0x100000001b3n);
  const start = stack.toLowerCase().replace(/[^a-z0-9]/g, '');
  return `${/^[a-z]/.test(start) ? start.slice(0, 6) : 'stack'}-${hash.toString(36).padStart(8, '0').slice(-8)}`;
}
