import { SecretRemover } from '@incus/base/secret-remover.js';
import { hideUrlSecrets } from '@incus/base/url-secrets.js';

const HIDDEN = '***';

/** Removes credentials and queries of URLs, values that are labelled as secret, and the given texts. */
export function redacted(text: string, secrets: readonly string[]): string {
  // Messages often quote a value, which escapes some of its characters.
  const forms = secrets.flatMap((secret) => [secret, JSON.stringify(secret).slice(1, -1)]);
  return hideUrlSecrets(new SecretRemover(forms, HIDDEN).removeFrom(text))
    .replaceAll(/(secret|token|password)("?[=:]"?)[^\s"&,]+/gi, `$1$2${HIDDEN}`)
    .replaceAll(/\b(Bearer|Basic) [\w.~+/=-]{8,}/g, `$1 ${HIDDEN}`);
}
