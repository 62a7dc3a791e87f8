import { port } from '../port.js';

/** This member's name in the cluster; `none` while it is alone. */
export type MemberName = () => string;
export const MemberNameOf = port('MemberName');
