import { type ApplyObject, type ApplyRunPost } from '@incus/api/server/apply.js';
import { boolFlag, type FlagValues, intFlag } from '../../cli/flags.js';

export const UPDATE_FLAGS = {
  'force-recreate': boolFlag('Give the instances fresh root disks, also if they are unchanged'),
  'no-rollback': boolFlag('Leave a failed update as it is'),
  'wait-timeout': intFlag('Seconds that each service has to become healthy (default: until its health check fails)', { kind: 'uint32' }),
};

export interface UpdateChoices extends Partial<FlagValues<typeof UPDATE_FLAGS>> {
  /** The instances that `force-recreate` means. Default: all that have an image. */
  readonly recreated?: readonly string[] | undefined;
  readonly 'no-deps'?: boolean;
}

export function updateFields(
  objects: readonly Partial<ApplyObject>[],
  choices: UpdateChoices,
): Pick<ApplyRunPost, 'recreate' | 'no_deps' | 'no_rollback' | 'wait_timeout'> {
  const { 'force-recreate': isForced, 'no-rollback': no_rollback = false, 'wait-timeout': wait_timeout = 0 } = choices;
  const no_deps = choices['no-deps'] === true;
  if (!isForced && !no_deps && !no_rollback && wait_timeout === 0) return {};
  const names = choices.recreated ?? objects.flatMap(({ name, image }) => (name && image ? [name] : []));
  return { recreate: isForced ? names : [], no_deps, no_rollback, wait_timeout };
}
