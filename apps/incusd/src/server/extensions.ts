import { port } from '../core/port.js';

/** Names of the API extensions that work here, in the contract's order. Clients switch features on by them. */
export type ExtensionList = () => readonly string[];
export const ExtensionListOf = port('ExtensionList');
