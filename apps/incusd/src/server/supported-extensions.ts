import { API_EXTENSIONS } from '@incus/api/server/extensions.js';
import { LATER, SUPPORTED } from './incus-extensions.js';
import { OWN } from './own-extensions.js';

/** Names of the API extensions that work here, in the contract's order. Clients switch features on by them. */
export const supportedExtensions = (): readonly string[] => LIST;

const LIST: readonly string[] = [...API_EXTENSIONS.filter((name) => SUPPORTED.has(name)), ...LATER, ...OWN];
