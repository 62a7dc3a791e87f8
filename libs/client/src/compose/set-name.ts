export const YAML_FILE = /\.ya?ml$/i;

/** The name of a set, from that of its file or directory. */
export const setName = (fileName: string): string =>
  fileName
    .replace(YAML_FILE, '')
    .replace(/[^-\w.]+/g, '-')
    .replace(/^[^A-Za-z0-9]+/, '')
    .slice(0, 63);
