import { CUT, TEXT_LENGTH_MAX } from '@incus/base/secret-remover.js';
import { hideUrlSecrets } from '@incus/base/url-secrets.js';
import { TOKEN_PREFIX } from '@incus/api/access/api-token-text.js';
import { type KnownSecrets, REDACTED } from './known-secrets.js';
import { mayHoldSecret } from './secret-keys.js';

const NAMES = String.raw`passw|passphrase|secret|token|credential|cookie|authorization|(?:api|private|client)[_-]?key|environment|cloud-init\.|\buser\.`;

/** The first group of each pattern is kept. Repetitions that can fail are bounded, so that no text makes a pattern slow. */
const PATTERNS: readonly RegExp[] = [
  /()-----BEGIN [A-Z ]{0,30}PRIVATE KEY-----[\s\S]*?(?:-----END [A-Z ]{0,30}PRIVATE KEY-----|$)/g,
  // The values in the query of a path.
  /([?&](?!project=|target=|recursion=)[\w.-]{1,64}=)[^\s&"]+/g,
  // The rest of the line after "password=", "Authorization:" or "--token".
  new RegExp(String.raw`((?:${NAMES})[\w.-]{0,64}\\?["']? {0,4}[=:] {0,4}).+`, 'gi'),
  /(--(?:passw|secret|token)[\w-]{0,20} ).+/gi,
  /\b((?:Bearer|Basic) )[\w+/=.~-]{8,}/g,
  // JSON in Base64: JWTs, join tokens and trust tokens. Then API tokens and webhook secrets.
  /()eyJ[\w+/=.-]{20,}/g,
  new RegExp(String.raw`()(?:${TOKEN_PREFIX}[\w-]{43}|whsec_[\w+/=]+)`, 'g'),
];

/** A line of a PEM block whose first line may be cut off. */
const BASE64_LINE = /^\s*[A-Za-z0-9+/]{16,}={0,2}\s*$/;

/** Characters of one object that are searched. The daemon does nothing else during that time. */
const OBJECT_LENGTH_MAX = 512 * 1024;

/** Removes secrets in three ways: by the name of a key or field, by value, and by what they look like. */
export class Redactor {
  constructor(private readonly known: KnownSecrets) {}

  text(text: string): string {
    return PATTERNS.reduce(
      (result, pattern) => result.replace(pattern, `$1${REDACTED}`),
      hideUrlSecrets(this.known.removeFrom(text), REDACTED),
    );
  }

  json(value: unknown, indent?: number): string {
    let left = OBJECT_LENGTH_MAX;
    const replace = (key: string, inner: unknown): unknown => {
      if (inner !== undefined && inner !== '' && mayHoldSecret(key)) return REDACTED;
      if (typeof inner !== 'string') return inner;
      if (left <= 0) return CUT;
      left -= Math.min(inner.length, TEXT_LENGTH_MAX);
      return this.text(inner);
    };
    return JSON.stringify(value, replace, indent);
  }

  /** The daemon logs JSON, LXC and QEMU log text. */
  logLine(line: string): string {
    if (BASE64_LINE.test(line)) return REDACTED;
    const fields = line.startsWith('{') ? parsed(line) : undefined;
    return fields === undefined ? this.text(line) : this.json(fields);
  }
}

function parsed(line: string): unknown {
  try {
    return JSON.parse(line);
  } catch {
    return undefined;
  }
}
