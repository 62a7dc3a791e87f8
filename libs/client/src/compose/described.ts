import { type Fault, invalid } from '@incus/base/fault.js';
import { mendedBy } from '@incus/base/remedy.js';
import { type ApplyMessage, type ApplyObject, applyTitle } from '@incus/api/server/apply.js';
import type { ProtectionPost } from '@incus/api/cluster/protection-setup.js';
import type { StackSource } from '@incus/api/server/stack-source.js';
import type { RouteSpec } from '@incus/api/ingress/route-config.js';
import type { YamlValue } from './yaml-value.js';

/** What the client copies into a new volume, before a service starts on it. */
export interface VolumeFill {
  readonly source: string;
  /** `/`, or the path of a single file. */
  readonly target: string;
  /** An earlier copy has left an incomplete volume. */
  readonly isRetry: boolean;
}

/** A read-only path that has changed since it was copied. The client sends it again. */
export interface VolumeUpdate extends Pick<VolumeFill, 'source' | 'target'> {
  readonly digest: string;
  readonly formerDigest: string;
}

/** A route that a service gets only if the user accepts it. */
export interface RouteOffer extends RouteSpec {
  /** Such as `Traefik router "web"`. */
  readonly source: string;
  /** The devices of the published ports that it replaces. */
  readonly replaces?: readonly string[];
  /** How it differs from them. */
  readonly difference?: string;
}

/** An object, and where its description begins. */
export interface Described {
  readonly object: ApplyObject;
  readonly origin: YamlValue;
  readonly fill?: VolumeFill | undefined;
  readonly update?: VolumeUpdate | undefined;
  readonly offers?: readonly RouteOffer[] | undefined;
}

export interface Input {
  /** Empty: the input has no single name. */
  readonly set: string;
  /** No flag, variable or file has named the stack. */
  readonly isNamedAfterDirectory?: boolean;
  readonly described: readonly Described[];
  /** The files of a stack, for the server to keep. */
  readonly source?: StackSource;
  /** To be sent to `/1.0/x-protection` after the apply. */
  readonly protection?: ProtectionPost | undefined;
  /** The Compose files as one. */
  readonly model?: YamlValue;
  /** They are the client's own. Stored files never make a client read its directories. */
  readonly mayBuild?: boolean;
}

/** The errors of a plan, each with the file and the line of its object, and the first remedy. */
export function planFault(errors: readonly ApplyMessage[], described: readonly Described[]): Fault {
  const lines = errors.map((error) => {
    const isMeant = ({ object }: Described): boolean =>
      object.kind === error.kind &&
      object.name === error.name &&
      object.pool === error.pool &&
      [error.project, ''].includes(object.project);
    const place = described.find(isMeant)?.origin.place;
    return `  ${place === undefined ? 'cannot delete ' : `${place}: `}${applyTitle(error)}: ${error.message}`;
  });
  const text = [`Nothing was changed. The plan has ${errors.length === 1 ? 'an error' : `${errors.length} errors`}:`, ...lines].join('\n');
  return invalid(text, mendedBy(errors.find(({ x_actions }) => x_actions !== undefined) ?? errors[0] ?? {}));
}
