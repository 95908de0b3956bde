FROM debian:trixie-slim
WORKDIR /usr/local/apache2
RUN apt-get update && apt-get install -y --no-install-recommends apache2 \
    && a2enmod headers && mkdir conf && touch conf/httpd.conf \
    && ln -s "$PWD/conf/httpd.conf" /etc/apache2/conf-enabled/ \
    && ln -sf /proc/self/fd/1 /var/log/apache2/access.log && ln -sf /proc/self/fd/2 /var/log/apache2/error.log
COPY apache-foreground.sh /usr/local/bin/httpd-foreground
STOPSIGNAL SIGWINCH
CMD ["httpd-foreground"]
