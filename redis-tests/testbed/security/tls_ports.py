"""The TLS ports, and an unfinished handshake for them."""

HALF_A_HELLO = bytes.fromhex("1603010200010001fc0303")  # of TLS
PORTS = ("tls-port", "tls-http-port")
