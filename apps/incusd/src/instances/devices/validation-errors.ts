import { Fault, faultFrom } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';

/** Runs a check, and puts `prefix` before its validation error. Other errors, such as `not-implemented`, keep their text. */
export function withErrorPrefix(prefix: string, check: () => void): void {
  try {
    check();
  } catch (error) {
    throw error instanceof Fault && error.kind === 'invalid' ? faultFrom(prefix, error) : error;
  }
}

/** Runs a check of one device, and names the device in its validation error as Incus does. */
export const validateDevice = (name: string, check: () => void): void =>
  withErrorPrefix(`Device validation failed for ${quote(name)}`, check);
