/** How the contract's reference implementation (written in Go) escapes parts of URLs: clients compare them as texts. */

/** A segment of a path, as `url.PathEscape` writes it. */
export const pathEscape = (segment: string): string => escapeStrictly(segment).replace(/%(?:24|26|2B|3D|3A|40)/g, decodeURIComponent);

/** A value of a query, as `url.QueryEscape` writes it. */
export const queryEscape = (value: string): string => escapeStrictly(value).replaceAll('%20', '+');

/** JavaScript leaves more characters as they are, and refuses halves of surrogate pairs. */
const escapeStrictly = (text: string): string =>
  encodeURIComponent(text.replace(LONE_SURROGATE, '\ufffd')).replace(
    /[!'()*]/g,
    (char) => `%${char.charCodeAt(0).toString(16).toUpperCase()}`,
  );

const LONE_SURROGATE = /[\ud800-\udbff](?![\udc00-\udfff])|(?<![\ud800-\udbff])[\udc00-\udfff]/g;
