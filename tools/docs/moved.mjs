/**
 * Where released addresses of the manual lead today. Names are below `docs/`, without `.md`; `index` is the README.
 * A moved page takes its anchors along. A heading that was renamed, or went to a different page, needs its own line: `'page#old': 'group/page#new'`.
 * @type {Readonly<Record<string, string>>}
 */
export const MOVED = {};
