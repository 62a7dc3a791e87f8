import type { PageRoute } from '../../api/location.js';
import './setup.css';

export const routes: readonly PageRoute[] = [{ path: '/setup', load: async () => (await import('./setup-page.js')).SetupPage }];
