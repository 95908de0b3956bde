from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from socket import gethostname


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        self.send_response(200)
        self.send_header("x-served-by", gethostname())
        self.send_header("content-length", "0")
        self.end_headers()


ThreadingHTTPServer(("", 8080), Handler).serve_forever()
