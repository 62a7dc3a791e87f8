import type { ServerConfigValues } from '@incus/api/server/server-config.js';

/** The OpenFGA store that says what people may do (`openfga.*`). */
export interface OpenFgaSettings {
  readonly url: string;
  readonly token: string;
  readonly store: string;
}

/** @returns Undefined until all three keys are set, as in Incus. */
export function openFgaSettings(config: ServerConfigValues): OpenFgaSettings | undefined {
  const [url, token, store] = [config.text('openfga.api.url'), config.text('openfga.api.token'), config.text('openfga.store.id')];
  return url === '' || token === '' || store === '' ? undefined : { url: url.replace(/\/+$/, ''), token, store };
}
