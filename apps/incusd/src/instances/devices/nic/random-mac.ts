import { randomBytes } from 'node:crypto';
import { macOfPattern } from '@incus/api/values/mac-pattern.js';
import type { View } from '@incus/db/store/store.js';
import { macPatternOf } from '../../../networks/core/mac-patterns.js';

/** A random MAC address that follows the project's pattern. */
export const randomMac = (view: View, project: string): string => macOfPattern(randomBytes(6).toString('hex'), macPatternOf(view, project));
