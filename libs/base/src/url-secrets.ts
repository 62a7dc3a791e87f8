/**
 * The one rule for credentials in URLs. Every Fault, log line, lifecycle event, operation and support bundle passes it, so features need not
 * (decision 73).
 */

/** What follows a scheme, up to the end of the word or of a JSON string. */
const ADDRESS = /:\/\/((?:[^\s"\\]+|\\[^"nrt])+)/g;
/** A password may contain `/`, `?` and `#` without escapes. Then the address does not begin like this. */
const HOST_FIRST = /^(?:\[[^\]@/]*\]|[^:@/?#]*)(?::\d*)?(?:[/?#]|$)/;
/** The parameters of our own API that errors quote. */
const HARMLESS_QUERY = /^\?(?:(?:project|all-projects|target|recursion|timeout)=[\w.%@-]*(?:&|$))*$/;

interface Parts {
  readonly hasLogin: boolean;
  /** Host and path. Undefined: they cannot be told from the credentials. */
  readonly place: string | undefined;
  readonly query: string;
}

/** As in a list of URLs without spaces. */
const hasSecondLogin = (address: string): boolean => address.includes('://') && address.includes('@', address.indexOf('://'));

function partsOf(address: string): Parts {
  const at = HOST_FIRST.test(address) && !hasSecondLogin(address) ? -1 : address.lastIndexOf('@');
  const query = address.search(/[?#]/);
  if (query === -1) return { hasLogin: at !== -1, place: address.slice(at + 1), query: '' };
  return { hasLogin: at !== -1, place: query < at ? undefined : address.slice(at + 1, query), query: address.slice(query) };
}

/** Replaces the login and the query of each URL in a text. JSON stays valid. */
export function hideUrlSecrets(text: string, hidden = '***'): string {
  if (!text.includes('://')) return text;
  return text.replaceAll(ADDRESS, (_, word: string) => {
    // The punctuation of the sentence around it.
    const end = /[:,.;')]{0,3}$/.exec(word.slice(-3))?.[0] ?? '';
    const { hasLogin, place, query } = partsOf(word.slice(0, word.length - end.length));
    if (place === undefined) return `://${hidden}${end}`;
    return `://${hasLogin ? `${hidden}@` : ''}${place}${query === '' || HARMLESS_QUERY.test(query) ? query : `?${hidden}`}${end}`;
  });
}

/** The same for each text in a JSON value. */
export function hideUrlSecretsIn<T extends object>(value: T): T {
  const json = JSON.stringify(value);
  const shown = hideUrlSecrets(json);
  return shown === json ? value : (JSON.parse(shown) as T);
}

/** One URL without its login and query, as the name of a server. The project of an Incus server is part of that name. */
export const withoutCredentials = (url: string): string =>
  url.replace(/:\/\/(.*)/s, (_, address: string) => {
    const { place = '', query } = partsOf(address);
    return `://${place}${/^\?project=[^&#?]+$/.test(query) ? query : ''}`;
  });
