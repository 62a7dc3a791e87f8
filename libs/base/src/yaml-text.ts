import { dump } from 'js-yaml';

/** Writes YAML that YAML 1.1 and 1.2 read alike. It folds no lines, uses no aliases, and omits properties that are undefined. */
export const formatYaml = (value: object): string => dump(value, { lineWidth: -1, noRefs: true, quoteStyle: 'double', skipInvalid: true });
