/** What a saved state has built in. CRIU restores it from the state, so a container resumes only while its configuration still asks for it. */
import { createHash } from 'node:crypto';
import { join } from 'node:path';
import { isTrue } from '@incus/api/values/go-text.js';
import { invalid } from '@incus/base/fault.js';
import { readSmallFile } from '../../../host/files/if-present.js';
import { writeFile } from '../../../host/lanes/files.js';
import { idMapText } from '../../spec/id-range.js';
import type { ContainerSpec } from '../../spec/instance-spec.js';
import { parseRawLxc } from '../lxc-config.js';
import { type InstanceFiles, START_TERMS } from '../lxc-start.js';

/** Digests, by the name that an error shows. The names are part of the stored format. */
export type Terms = Readonly<Record<string, string>>;

function digests(terms: Readonly<Record<string, unknown>>): Terms {
  const digest = (value: unknown): string => createHash('sha256').update(JSON.stringify(value)).digest('hex');
  return Object.fromEntries(Object.entries(terms).map(([name, value]) => [name, digest(value)]));
}

/** A change of these takes effect only at the next start. */
function startTerms({ config, idmap, init: { application }, rootReadonly, rootOptions = [] }: ContainerSpec): Terms {
  const keys = (pattern: RegExp): string[] =>
    Object.keys(config)
      .filter((key) => pattern.test(key) && config[key] !== '')
      .sort()
      .map((key) => `${key}=${config[key]}`);
  return digests({
    'ID map': [idMapText(idmap, 'uid'), idMapText(idmap, 'gid'), isTrue(config['security.privileged']), keys(/^raw\.idmap$/)],
    user: keys(/^oci\.(user|uid|gid|groups)$/),
    capabilities: [application?.capabilities, application?.noNewPrivileges === true],
    'system call filter': keys(/^(raw\.seccomp$|security\.syscalls\.)/),
    'kernel limits': keys(/^limits\.kernel\./),
    nesting: isTrue(config['security.nesting']),
    'raw.lxc': keys(/^raw\.lxc$/),
    'root disk options': [rootReadonly, rootOptions, application?.readonlyRoot === true],
  });
}

/** @param spec As the daemon has given it for the start. */
export const recordStartTerms = (spec: ContainerSpec, { dir }: InstanceFiles): Promise<void> =>
  writeFile(join(dir, START_TERMS), JSON.stringify(startTerms(spec)), { mode: 0o600 });

const changedTerms = (saved: Terms, now: Terms): string[] => Object.keys(saved).filter((name) => saved[name] !== now[name]);

/** Why the container could not resume as it is configured now. */
export function pendingChanges(spec: ContainerSpec, { dir }: InstanceFiles): string | undefined {
  const recorded = readSmallFile(join(dir, START_TERMS));
  if (!recorded) return 'an earlier release has started it. Restart it';
  const changed = changedTerms(JSON.parse(recorded) as Terms, startTerms(spec));
  return changed.length === 0 ? undefined : `a change takes effect only at its next start (${changed.join(', ')}). Restart it`;
}

/** Call it when the files of the start are written. @param spec As the daemon has given it. */
export function termsOf(spec: ContainerSpec, files: InstanceFiles): Terms {
  const lines = parseRawLxc(readSmallFile(files.config) ?? '');
  const others = digests({
    UUID: spec.uuid,
    // CRIU can neither give a label to a process that had none, nor restore one without AppArmor.
    'use of AppArmor': lines.some(([key, value]) => key === 'lxc.apparmor.profile' && value !== 'unconfined'),
    disks: spec.mounts.map(({ target, readonly, options }) => JSON.stringify([target, readonly, options])).sort(),
    NICs: spec.nics.map(({ name, hwaddr }) => `${name} ${hwaddr}`).sort(),
    'sources of disks': spec.state?.disks ?? [],
    'networks and addresses': spec.state?.nics ?? [],
  });
  return { ...startTerms(spec), ...others };
}

/** @throws Fault `invalid` */
export function requireSameTerms(saved: Terms, now: Terms): void {
  const changed = changedTerms(saved, now);
  if (changed.length > 0)
    throw invalid(
      `The saved state does not fit the container any more. Changed: ${changed.join(', ')}. Undo that, or start it with --stateless`,
    );
}
