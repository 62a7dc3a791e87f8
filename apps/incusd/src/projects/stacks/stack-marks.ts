/** Which sets describe an object. The first one has created it; it is pruned only when no set is left. */
import { APPLY_KEYS, type ApplyStep, urlOfMark } from '@incus/api/server/apply.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';

const pathOf = (mark: string): string => urlOfMark(mark).split('?')[0] ?? '';

/** `PROJECT/SET` */
export const stackOfMark = (mark: string): string => mark.slice(0, mark.lastIndexOf(' '));

/** The name that the files of its set give an instance. */
export const describedNameOf = ({ name, config }: { readonly name: string; readonly config: ConfigMap }): string =>
  pathOf(config[APPLY_KEYS.set] ?? '')
    .split('/')
    .at(-1) || name;

/** The marks on the object that `own` is for. Those that a copy has from its source do not count. */
export const marksOn = (config: ConfigMap, own: string): string[] =>
  [config[APPLY_KEYS.set] ?? '', ...(config[APPLY_KEYS.shared] ?? '').split('\n')].filter((mark) => pathOf(mark) === pathOf(own));

export const markStep = (url: string, [first = '', ...others]: readonly string[]): ApplyStep => ({
  type: 'edit',
  url,
  config: { [APPLY_KEYS.set]: first, [APPLY_KEYS.shared]: others.join('\n') },
  fields: {},
});
