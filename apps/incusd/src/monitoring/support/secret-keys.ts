import { isSecretServerKey } from '@incus/api/server/server-config-keys.js';
import { secrecyOf } from '../../server/key-secrecy.js';

const CREDENTIAL = /passw|passphrase|secret|token|credential|cookie|^authorization$|(?:^|[._-]|api|private)keys?$/i;

/** Fields of log lines and records, and the server's scriptlets. Configuration keys declare it themselves. */
const FREE_FORM = /^(?:environment|env|headers|body)$|scriptlet$/;

/** The value is a password, a token or a key. @param key A configuration key, or the name of a field in a log line. */
export const isCredentialKey = (key: string): boolean => CREDENTIAL.test(key) || isSecretServerKey(key);

export const mayHoldSecret = (key: string): boolean => secrecyOf(key) !== 'plain' || FREE_FORM.test(key) || isCredentialKey(key);
