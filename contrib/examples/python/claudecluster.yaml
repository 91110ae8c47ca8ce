name: visits
run: python3 -u server.py
port: 8000
health: /healthz
