import type { PageRoute } from '../../api/location.js';

export const routes: readonly PageRoute[] = [];
