import { releaseNamed } from '../versions/support/select-releases.ts';
import { describeUpgradedServer } from './support/upgraded-server.ts';

describeUpgradedServer(releaseNamed('0.6.0-5dbb63d5'));
