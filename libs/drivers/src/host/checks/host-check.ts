/** Building blocks of `incus admin doctor`. A probe changes nothing and remembers nothing. */
import type { HostCheck } from '@incus/api/host/doctor.js';
import { messageOf } from '@incus/base/fault.js';
import type { ApparmorLack } from '../kernel/apparmor.js';
import { findProgram } from '../programs/find-program.js';
import { packageOf } from '../programs/missing-program.js';
import { installAdvice } from '../programs/packages.js';

export type Outcome = Pick<HostCheck, 'status' | 'detail' | 'advice'>;

/** By the name of the check. */
export type Probes = Readonly<Record<string, () => Outcome | Promise<Outcome>>>;

export const ok = (detail: string): Outcome => ({ status: 'ok', detail, advice: '' });
export const warning = (detail: string, advice: string): Outcome => ({ status: 'warning', detail, advice });
export const failure = (detail: string, advice: string): Outcome => ({ status: 'error', detail, advice });

/** A probe that fails is reported, and does not hide the others. */
export const runProbes = (area: HostCheck['area'], probes: Probes): Promise<HostCheck[]> =>
  Promise.all(
    Object.entries(probes).map(async ([name, probe]) => {
      try {
        return { area, name, ...(await probe()) };
      } catch (error) {
        return { area, name, ...warning(`The check failed: ${messageOf(error)}`, '') };
      }
    }),
  );

/** @param purpose What needs the programs, in the plural. @param lacking The outcome if one is missing. */
export async function probePrograms(names: readonly string[], purpose: string, lacking = warning): Promise<Outcome> {
  const paths = await Promise.all(names.map(findProgram));
  const missing = names.filter((_name, index) => paths[index] === undefined);
  if (missing.length === 0) return ok((paths.length === 1 ? paths : names).join(', '));
  return lacking(`${purpose} need ${missing.join(', ')}`, installAdvice(...missing.map((name) => packageOf(name) ?? name)));
}

/** @param confined What gets a profile, in the plural. */
export function apparmorOutcome(confined: string, lack: ApparmorLack | undefined): Outcome {
  if (lack === undefined) return ok(`${confined} run under profiles of their own`);
  return warning(`${confined} run without a profile: ${lack.reason}`, lack.advice);
}
