import { SecretRemover } from '@incus/base/secret-remover.js';
import type { ConfigEntry } from '@incus/db/repositories/core/config-values.repository.js';
import { isCredentialKey, mayHoldSecret } from './secret-keys.js';

export const REDACTED = '[redacted]';

/** Shorter values, such as `true`, are too common to be removed wherever they appear. */
const CREDENTIAL_MIN = 6;
const FREE_FORM_MIN = 8;

/** Finds the values of secret keys in any text, such as an error that quotes one. */
export class KnownSecrets extends SecretRemover {
  constructor(entries: readonly ConfigEntry[]) {
    super(entries.flatMap(secretsIn), REDACTED);
  }
}

function secretsIn([key, value]: ConfigEntry): string[] {
  const lengthMin = isCredentialKey(key) ? CREDENTIAL_MIN : FREE_FORM_MIN;
  return mayHoldSecret(key) ? formsOf(value).filter(({ length }) => length >= lengthMin) : [];
}

/** Each line of a value, plain and quoted, and the parts of a URL that grant access. */
function formsOf(value: string): string[] {
  return value.split('\n').flatMap((untrimmed) => {
    const line = untrimmed.trim();
    const url = /^https?:\/\//.test(line) && URL.canParse(line) ? new URL(line) : undefined;
    return [line, JSON.stringify(line).slice(1, -1), url?.password ?? '', url?.pathname ?? ''];
  });
}
