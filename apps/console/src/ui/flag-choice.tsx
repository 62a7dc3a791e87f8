import type { ReactNode } from 'react';
import { remedyOf } from '@incus/base/remedy.js';
import { Checkbox, type Valued } from './fields.js';

interface Props extends Valued<boolean> {
  /** Of `incus`, such as `--allow-root`. */
  readonly flag: string;
  readonly label: string;
  readonly error: unknown;
}

/** A checkbox that appears once the server has refused for the lack of a flag. */
export function FlagChoice({ flag, error, ...field }: Props): ReactNode {
  const isAsked = remedyOf(error).x_actions?.some((action) => action.flag === flag) === true;
  return (isAsked || field.value) && <Checkbox {...field} />;
}
