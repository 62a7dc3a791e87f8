import { DEFAULT_PROJECT } from './caller.js';

/** The name of an instance on disk and for its driver. It includes the project, unless that is the default project. */
export const instanceKey = (project: string, name: string): string => (project === DEFAULT_PROJECT ? name : `${project}_${name}`);

/** The name of an instance in the DNS of a managed network. */
export const dnsName = (project: string, name: string): string => (project === DEFAULT_PROJECT ? name : `${name}.${project}`);
