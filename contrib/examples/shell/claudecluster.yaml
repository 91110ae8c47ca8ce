name: load-report
run: ./report.sh
health:
  exec: [./check.sh]
env:
  INTERVAL_SECONDS: 5
