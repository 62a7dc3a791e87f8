/** What a saved state has built in. CRIU restores it from the state, so a container resumes only while its configuration still asks for it. */
import { createHash } from 'node:crypto';
import { join } from 'node:path';
import { invalid } from '@incus/base/fault.js';
import { readSmallFile } from '../../../host/files/if-present.js';
import type { ContainerSpec } from '../../spec/instance-spec.js';
import { parseRawLxc } from '../lxc-config.js';
import type { InstanceFiles } from '../lxc-start.js';

/** Digests, by the name that an error shows. The names are part of the stored format. */
export type Terms = Readonly<Record<string, string>>;

/**
 * The confinement comes from the files of the container's start, because a changed key of a running container takes effect only at the next.
 * @param spec As the daemon has given it.
 */
export function termsOf(spec: ContainerSpec, files: InstanceFiles): Terms {
  const lines = parseRawLxc(readSmallFile(files.config) ?? '');
  const keys = (pattern: RegExp): unknown[] => lines.filter(([key]) => pattern.test(key));
  const terms = {
    UUID: spec.uuid,
    'ID map': keys(/^lxc\.idmap$/),
    capabilities: [keys(/^lxc\.cap\./), readSmallFile(join(files.dir, 'confinement.limits'))],
    'system call filter': keys(/^lxc\.seccomp\.profile$/).length === 0 ? '' : readSmallFile(files.seccompProfile ?? ''),
    // CRIU can neither give a label to a process that had none, nor restore one without AppArmor.
    'use of AppArmor': lines.some(([key, value]) => key === 'lxc.apparmor.profile' && value !== 'unconfined'),
    'kernel limits': keys(/^lxc\.prlimit\./),
    nesting: lines.some(([, value]) => value.includes(' dev/.lxc/proc ')),
    'root disk options': [spec.rootReadonly, spec.rootOptions ?? []],
    disks: spec.mounts.map(({ target, readonly, options }) => JSON.stringify([target, readonly, options])).sort(),
    NICs: spec.nics.map(({ name, hwaddr }) => `${name} ${hwaddr}`).sort(),
  };
  const digest = (value: unknown): string =>
    createHash('sha256')
      .update(JSON.stringify(value ?? ''))
      .digest('hex');
  return Object.fromEntries(Object.entries(terms).map(([name, value]) => [name, digest(value)]));
}

/** @throws Fault `invalid` */
export function requireSameTerms(saved: Terms, now: Terms): void {
  const changed = Object.keys(saved).filter((name) => saved[name] !== now[name]);
  if (changed.length > 0)
    throw invalid(
      `The saved state does not fit the container any more. Changed: ${changed.join(', ')}. Undo that, or start it with --stateless`,
    );
}
