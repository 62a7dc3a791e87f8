import type { PageRoute } from '../../api/location.js';
import './overview.css';

export const routes: readonly PageRoute[] = [{ path: '/', load: async () => (await import('./overview-page.js')).OverviewPage }];
