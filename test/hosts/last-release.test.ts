import { lastRelease } from '../versions/support/select-releases.ts';
import { describeUpgradedServer } from './support/upgraded-server.ts';

describeUpgradedServer(lastRelease());
