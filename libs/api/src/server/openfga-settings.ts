import type { ServerConfigValues } from './server-config.js';

/** The OpenFGA store that says what people may do (`authorization.openfga.*`). */
export interface OpenFgaSettings {
  readonly url: string;
  readonly token: string;
  readonly store: string;
}

const NAMES = ['openfga.api.url', 'openfga.api.token', 'openfga.store.id'] as const;

/** @returns Undefined until all three keys are set, as in Incus. Each may have its former name. */
export function openFgaSettings(config: ServerConfigValues): OpenFgaSettings | undefined {
  const [url, token, store] = NAMES.map((name) => config.text(`authorization.${name}`) || config.text(name));
  return url && token && store ? { url: url.replace(/\/+$/, ''), token, store } : undefined;
}

export const hasFormerOpenFgaKeys = (config: ServerConfigValues): boolean => NAMES.some((name) => config.text(name) !== '');
