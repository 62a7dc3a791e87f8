import { quote } from '@incus/api/values/go-text.js';
import { DEFAULT_PROJECT } from './caller.js';

/** For messages, as `instance "web" in project "shop"`. */
export const objectName = (noun: string, { project, name }: { readonly project: string; readonly name: string }): string =>
  `${noun} ${quote(name)}${project === DEFAULT_PROJECT ? '' : ` in project ${quote(project)}`}`;
