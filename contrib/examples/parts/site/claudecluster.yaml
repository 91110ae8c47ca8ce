name: site
install: npm ci
build: npm run build
static: dist
assets: { /assets: dist/assets }
domain: example.com
routes: { /api: api }
environments:
  staging:
    domain: staging.example.com
    access: { password: STAGING_PASSWORD, except: [/api/webhooks] }
